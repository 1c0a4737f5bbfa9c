"""Chooses the order of updates and guesses the outages where no leader does. This module does no I/O.

That is below feature level 9, and for a stack that is too large for a release. The rules are those of version 0.6.0,
and must not change. Today's are in `manager.releases.plan`.
"""

from collections.abc import Iterator, Mapping, Sequence
from copy import deepcopy

from core.settings import autoscale, quorum, ready, updates
from core.settings.gaps import Exposure, Exposures, gaps_between, sites_of
from core.settings.volumes import Sharing, settings_of
from pyswarm.client.deployment.port_order import published_ports
from pyswarm.client.deployment.safe_defaults import START_FIRST, has_dependents, start_first, volume_labels
from pyswarm.client.texts.plans import reason_for
from pyswarm.client.workloads import group_of
from pyswarm.common import api

Specs = Mapping[str, api.ServiceSpec]


def with_default_orders(
    services: Sequence[api.ServiceSpec], stated: Mapping[str, api.StatedUpdate], has_watch: bool = True
) -> list[api.ServiceSpec]:
    """Return copies of the specs with orders. `has_watch` is whether the cluster knows the labels for a switch."""
    specs = {service["Name"]: deepcopy(service) for service in services}
    for name in specs.keys() & stated.keys():
        spec = specs[name]
        update = spec["UpdateConfig"]
        ports = ready.valid_settings(spec["Labels"]).ports
        may_overlap = update["Order"] == START_FIRST if "Order" in update else not _obstacle(spec, specs)
        if may_overlap and (ports or "Order" in update):
            start_first(spec)
        if may_overlap and has_watch and ports is not None and (ports or stated[name]["Dependents"]):
            spec["Labels"].setdefault(updates.DRAIN_TIMEOUT, "30s")
            if not (stated[name]["Pace"] and _starts_in_batches(spec)):
                spec["Labels"].setdefault(updates.SWITCH, "true")
    return list(specs.values())


def assumed_plan(spec: api.ServiceSpec, specs: Specs, tasks: Sequence[api.Task]) -> api.UpdatePlan:
    """Return whether there is an outage if the leader returns no plan, as below feature level 8."""
    is_safe = ready.START_PERIOD in spec["Labels"]
    if not is_safe or quorum.LABEL in spec["Labels"]:
        return {}
    update = spec.get("UpdateConfig") or {}
    may_switch = _has_switch_label(spec) and any("Readiness" in task["Status"] for task in tasks)
    others_serve = 0 < update.get("Parallelism", 1) < len(tasks)
    has_outage = not (update.get("Order") == START_FIRST or may_switch or others_serve)
    return {"Outage": has_outage, "Why": _obstacle(spec, specs) or "its order is stop-first"}


def guessed_outage(spec: api.ServiceSpec, tasks: Sequence[api.Task], plan: api.UpdatePlan) -> str:
    """Describe the outage in the replacement of the running `tasks`; empty if the service has no clients."""
    reports = [task["Status"].get("Readiness") for task in tasks]
    may_listen = any(_has_switch_label(spec) if report is None else report.get("OpenPorts") for report in reports)
    sites = ", ".join(sites_of(spec["Labels"]))
    has_ports = ready.valid_settings(spec["Labels"]).ports or published_ports(spec.get("EndpointSpec"))
    if not tasks or not (may_listen or sites or has_ports):
        return ""
    subject = f"{sites} is down while {spec['Name']}" if sites else f"{spec['Name']} is down while it"
    return f"{subject} restarts: {reason_for(plan)}"


def guessed_gaps(current: Specs, desired: Specs, networks: Mapping[str, str]) -> list[str]:
    """Describe the outages from routes, ports and networks that change. `networks` maps ids to names."""
    return gaps_between(_exposures(current, networks), _exposures(desired, networks))


def _exposures(specs: Specs, networks: Mapping[str, str]) -> Exposures:
    found = {}
    for name, spec in specs.items():
        published = frozenset(number for _, number, _ in published_ports(spec.get("EndpointSpec")))
        targets = (network["Target"] for network in spec["TaskTemplate"].get("Networks") or ())
        names = frozenset(networks.get(target, target) for target in targets)
        found[name] = Exposure(spec["Labels"], published, names, has_dependents(name, specs))
    return found


def _has_switch_label(spec: api.ServiceSpec) -> bool:
    return (updates.FAMILY.valid(spec["Labels"]) or updates.Updates()).switch


def _starts_in_batches(spec: api.ServiceSpec) -> bool:
    parallelism = spec["UpdateConfig"].get("Parallelism", 1)
    replicas = spec["Mode"].get("Replicated", {}).get("Replicas", 1)
    return parallelism > 0 and (parallelism < replicas or autoscale.LABEL in spec["Labels"])


def _obstacle(spec: api.ServiceSpec, specs: Specs) -> str:
    """Return why an old and a new task of the service or of its sidecars may not run together; empty if they may."""
    return next((text for name in group_of(spec, specs) for text in _exclusive_needs(specs[name])), "")


def _exclusive_needs(spec: api.ServiceSpec) -> Iterator[str]:
    template = spec["TaskTemplate"]
    options = template["ContainerSpec"].get("RunOptions") or {}
    reserved = template.get("Resources", {}).get("Reservations") or {}
    if spec["Labels"].get("pyswarm.ordered", "").lower() == "true":
        yield "each of its ordered slots has one task"
    if any(port.get("PublishMode") == "host" for port in spec.get("EndpointSpec", {}).get("Ports") or ()):
        yield "only one task of a node can have its port in mode host"
    if any(network["Target"] == "host" or network.get("IPv4Address") for network in template.get("Networks") or ()):
        yield "it uses the host's network or a fixed address"
    if options.get("Devices") or options.get("Gpus") or reserved.get("GenericResources"):
        yield "it uses a device"
    if template.get("Placement", {}).get("MaxReplicas"):
        yield "its tasks on a node are limited"
    for mount in template["ContainerSpec"].get("Mounts") or ():
        if mount.get("ReadOnly") or not mount.get("Source"):
            continue
        if mount["Type"] == "bind" and not mount.get("Files"):
            yield f"it can write to {mount['Source']}"
        elif mount["Type"] == "volume" and settings_of(volume_labels(mount)).sharing is Sharing.ONE:
            yield f"volume {mount['Source']} allows one writer"
