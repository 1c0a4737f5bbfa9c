"""Adds the defaults of the release policy `safe` to a stack's specs. This module does no I/O.

None of them is part of a task's spec, so a change of the policy replaces no task.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from copy import deepcopy

from core.clock import SECOND
from core.settings import autoscale, ready, updates
from core.settings.routes import valid_routes
from core.settings.volumes import SHARING, Sharing, settings_of
from pyswarm.client.compose.document import Table
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import service_name
from pyswarm.client.compose.section import Section
from pyswarm.client.compose.start_order import COMPLETED, is_awaited
from pyswarm.client.inputs.mounts import named_volumes
from pyswarm.client.stopping import is_job
from pyswarm.client.workloads import group_of, main_of
from pyswarm.common import api

START_FIRST, STOP_FIRST = "start-first", "stop-first"
_MONITOR = 20 * SECOND
_START_PERIOD = "5m"
_DRAIN_TIMEOUT = "30s"
_MAX_PORTS = 100
_EXPOSED = re.compile(r"([0-9]{1,5})(?:-([0-9]{1,5}))?(?:/tcp)?", re.IGNORECASE)


def with_safe_defaults(
    services: Sequence[api.ServiceSpec], stack: Stack, has_watch: bool, can_end_streams: bool = False
) -> list[api.ServiceSpec]:
    """Return copies of the specs with the defaults for all that the files leave out. Both have the same order.

    `has_watch` is whether the cluster knows the labels of `core.settings.updates`; `END_STREAMS` also needs
    `can_end_streams`.
    """
    specs = {service["Name"]: deepcopy(service) for service in services}
    lasting = [
        (spec, table)
        for spec, (key, table) in zip(specs.values(), stack.services.items(), strict=True)
        if not is_job(spec) and not is_awaited(key, stack.services, COMPLETED)
    ]
    _share_volumes_of_one_program(lasting)
    for spec, table in lasting:
        spec["Labels"].setdefault(ready.START_PERIOD, _START_PERIOD)
        if can_end_streams and valid_routes(spec["Labels"]) and updates.DRAIN_TIMEOUT not in spec["Labels"]:
            spec["Labels"].setdefault(updates.END_STREAMS, "true")
        if main_of(spec):
            continue  # a sidecar is updated with its main service
        # With another runtime, such as gVisor, the node may not see the task's sockets.
        if _run_options(spec).get("Runtime", "runc") in ("runc", "crun", "nvidia"):
            spec["Labels"].setdefault(ready.LABEL, ",".join(map(str, _ports(spec, table))))
        update = spec.setdefault("UpdateConfig", {"Parallelism": 1})
        update.setdefault("Monitor", _MONITOR)
        if ready.valid_settings(spec["Labels"]).ports and not obstacles(spec, specs):
            update.setdefault("Order", START_FIRST)
        if update.get("Order") == START_FIRST:
            spec.setdefault("RollbackConfig", {"Parallelism": 1}).setdefault("Order", START_FIRST)
        if has_watch and _overlaps_as_server(spec, specs):
            spec["Labels"].setdefault(updates.DRAIN_TIMEOUT, _DRAIN_TIMEOUT)
            if not _asks_for_batches(spec, table):
                spec["Labels"].setdefault(updates.SWITCH, "true")
    return list(specs.values())


def without_order(stack: Stack, name: str) -> list[str]:
    """Return the names of the services whose files leave the order of their updates and rollbacks to pyswarm."""
    return [service_name(name, key) for key, table in stack.services.items() if not _has_order(table)]


def drop_default_orders(specs: Mapping[str, api.ServiceSpec]) -> None:
    """Remove the order stop-first where it is the default. The API shows it, and a warning would blame the file."""
    for spec in specs.values():
        update = spec.get("UpdateConfig") or {}
        if main_of(spec) or update.get("Order") != STOP_FIRST:
            continue
        if not ready.valid_settings(spec["Labels"]).ports or obstacles(spec, specs):
            del update["Order"]


def obstacles(spec: api.ServiceSpec, specs: Mapping[str, api.ServiceSpec]) -> list[str]:
    """Return each reason why an old and a new task of the service may not run together, with advice.

    `specs` has the stack's services by name, for the service's sidecars.
    """
    return list(dict.fromkeys(text for name in group_of(spec, specs) for text in _obstacles(specs[name])))


def has_dependents(name: str, specs: Mapping[str, api.ServiceSpec]) -> bool:
    """Return whether a service outside its group names the service in `depends_on`."""
    others = [spec for spec in specs.values() if main_of(spec) != name]
    return any(item["Service"] == name for spec in others for item in spec.get("DependsOn") or ())


def _overlaps_as_server(spec: api.ServiceSpec, specs: Mapping[str, api.ServiceSpec]) -> bool:
    """Return whether the service has clients, and may run twice. Without a named port, only its tasks can tell more."""
    ports = ready.valid_settings(spec["Labels"]).ports
    if ports is None or not (ports or has_dependents(spec["Name"], specs)):
        return False
    order = spec["UpdateConfig"].get("Order")
    return order == START_FIRST or (order is None and not obstacles(spec, specs))


def _asks_for_batches(spec: api.ServiceSpec, table: Table) -> bool:
    """Return whether the file's `parallelism` or `delay` keeps some replicas from starting with the others."""
    stated = Section(table, "").section("deploy").section("update_config")
    if _is_single(spec) or not ("parallelism" in stated or "delay" in stated):
        return False
    parallelism = spec["UpdateConfig"].get("Parallelism", 1)
    replicas = spec["Mode"].get("Replicated", {}).get("Replicas", 1)
    return parallelism > 0 and (parallelism < replicas or autoscale.LABEL in spec["Labels"])


def _has_order(table: Table) -> bool:
    deploy = Section(table, "").section("deploy")
    return "order" in deploy.section("update_config") or "order" in deploy.section("rollback_config")


def _obstacles(spec: api.ServiceSpec) -> Iterator[str]:
    if spec["Labels"].get("pyswarm.ordered", "").lower() == "true":
        yield "each of its ordered slots has one task"
        return  # no other advice could avoid the stop
    template, options = spec["TaskTemplate"], _run_options(spec)
    networks = template.get("Networks") or ()
    if any(port.get("PublishMode") == "host" for port in spec.get("EndpointSpec", {}).get("Ports") or ()):
        yield "only one task of a node can have a port in mode host. Publish it in mode ingress"
    if any(network["Target"] == "host" for network in networks):
        yield "two tasks would use the same ports of the host's network. Use `ports` instead"
    if any(network.get("IPv4Address") for network in networks):
        yield "only one task can have its fixed address. Let clients use its name"
    reserved = template.get("Resources", {}).get("Reservations") or {}
    if options.get("Devices") or options.get("Gpus") or reserved.get("GenericResources"):
        yield f"it uses a device. If two tasks may use it, set `order: {START_FIRST}` in `deploy.update_config`"
    if template.get("Placement", {}).get("MaxReplicas"):
        yield "`max_replicas_per_node` may leave no room for a second task. Remove it"
    for mount in template["ContainerSpec"].get("Mounts") or ():
        if mount.get("ReadOnly"):
            continue
        if mount["Type"] == "bind" and not mount.get("Files"):  # each task has its own copy of a project's file
            yield (
                f"it can write to {mount['Source']}. Add `:ro`, or if two tasks may write to it, set "
                f"`order: {START_FIRST}` in `deploy.update_config`"
            )
        elif mount["Type"] == "volume" and mount.get("Source") and settings_of(_labels(mount)).sharing is Sharing.ONE:
            yield (
                f"volume {mount['Source']} allows one writer. If two tasks may write to it, label it {SHARING}=all "
                "(never a database's volume)"
            )


def _share_volumes_of_one_program(services: Sequence[tuple[api.ServiceSpec, Table]]) -> None:
    """Allow several writers for each volume that two services of one build write, such as a web server and its worker.

    With more replicas, sharing would also change where the tasks run.
    """
    builds = {_image(spec): table["build"] for spec, table in services if table.get("build")}
    writers: dict[str, dict[str, api.ServiceSpec]] = {}
    for spec, _ in services:
        for mount in named_volumes(spec):
            if not mount.get("ReadOnly") and _labels(mount):  # an external volume has no labels
                writers.setdefault(mount["Source"], {})[spec["Name"]] = spec
    for volume, specs in writers.items():
        programs = [builds[_image(spec)] for spec in specs.values() if _image(spec) in builds]
        if all(map(_is_single, specs.values())) and any(programs.count(build) > 1 for build in programs):
            for mount in (mount for spec in specs.values() for mount in named_volumes(spec)):
                if mount["Source"] == volume:
                    _labels(mount).setdefault(SHARING, Sharing.ALL.value)


def _ports(spec: api.ServiceSpec, table: Table) -> list[int]:
    """Return the TCP ports of the service's routes, `ports` and `expose`."""
    ports = {route.port for route in valid_routes(spec["Labels"])}
    published = spec["EndpointSpec"].get("Ports") or ()
    ports |= {port.get("TargetPort", 0) for port in published if port.get("Protocol", "tcp") == "tcp"}
    for match in filter(None, map(_EXPOSED.fullmatch, Section(table, "").texts("expose"))):
        ports.update(range(int(match[1]), int(match[2] or match[1]) + 1))
    return sorted(port for port in ports if 0 < port < 65536)[:_MAX_PORTS]


def _is_single(spec: api.ServiceSpec) -> bool:
    replicated = spec["Mode"].get("Replicated")
    return replicated is not None and replicated.get("Replicas", 1) == 1 and autoscale.LABEL not in spec["Labels"]


def _image(spec: api.ServiceSpec) -> str:
    return spec["TaskTemplate"]["ContainerSpec"]["Image"]


def _run_options(spec: api.ServiceSpec) -> api.RunOptions:
    return spec["TaskTemplate"]["ContainerSpec"].get("RunOptions") or {}


def _labels(mount: api.Mount) -> api.Labels:
    return (mount.get("VolumeOptions") or {}).get("Labels") or {}
