"""Adds the defaults of the release policy `safe` to a stack's specs. This module does no I/O.

None of them is part of a task's spec, so a change of the policy replaces no task. The order of updates is not among
them: the leader chooses it from what the files state.
"""

import re
from collections.abc import Sequence
from copy import deepcopy

from core.clock import SECOND
from core.settings import autoscale, ready, updates
from core.settings.routes import valid_routes
from core.settings.volumes import SHARING, Sharing
from pyswarm.client.compose.document import Table
from pyswarm.client.compose.families import is_smoke_test
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import service_name
from pyswarm.client.compose.section import Section
from pyswarm.client.compose.start_order import COMPLETED, is_awaited
from pyswarm.client.inputs.mounts import named_volumes
from pyswarm.client.stopping import is_job
from pyswarm.client.workloads import main_of
from pyswarm.common import api

_START_FIRST = "start-first"
_MONITOR = 20 * SECOND
_START_PERIOD = "5m"
_MAX_PORTS = 100
_EXPOSED = re.compile(r"([0-9]{1,5})(?:-([0-9]{1,5}))?(?:/tcp)?", re.IGNORECASE)


def with_safe_defaults(services: Sequence[api.ServiceSpec], stack: Stack) -> list[api.ServiceSpec]:
    """Return copies of the specs with the defaults for what the files leave out. Both have the same order."""
    specs = [deepcopy(service) for service in services]
    lasting = _lasting(specs, stack)
    _share_volumes_of_one_program(lasting)
    for spec, table in lasting:
        spec["Labels"].setdefault(ready.START_PERIOD, _START_PERIOD)
        if valid_routes(spec["Labels"]) and updates.DRAIN_TIMEOUT not in spec["Labels"]:
            spec["Labels"].setdefault(updates.END_STREAMS, "true")
        if main_of(spec):
            continue  # a sidecar is updated with its main service
        # With another runtime, such as gVisor, the node may not see the task's sockets.
        if _run_options(spec).get("Runtime", "runc") in ("runc", "crun", "nvidia"):
            spec["Labels"].setdefault(ready.LABEL, ",".join(map(str, _ports(spec, table))))
        spec.setdefault("UpdateConfig", {"Parallelism": 1}).setdefault("Monitor", _MONITOR)
    return specs


def stated_updates(services: Sequence[api.ServiceSpec], stack: Stack) -> dict[str, api.StatedUpdate]:
    """Return what the files state, by the names of the services that get a default order."""
    needed = _with_dependents(services)
    return {
        spec["Name"]: _stated(table, spec["Name"] in needed)
        for spec, table in _lasting(services, stack)
        if not main_of(spec)
    }


def with_chosen_order(spec: api.ServiceSpec, chosen: api.ServiceSpec) -> api.ServiceSpec:
    """Return a copy of the spec with what the leader has added to it in `chosen`."""
    spec = deepcopy(spec)
    if (chosen.get("UpdateConfig") or {}).get("Order") == _START_FIRST:
        _start_first(spec)
    for label in chosen["Labels"].keys() & {updates.SWITCH, updates.DRAIN_TIMEOUT}:
        spec["Labels"].setdefault(label, chosen["Labels"][label])
    return spec


def _start_first(spec: api.ServiceSpec) -> None:
    """Give the updates and rollbacks of the spec the order start-first, unless they have one."""
    spec["UpdateConfig"].setdefault("Order", _START_FIRST)
    spec.setdefault("RollbackConfig", {"Parallelism": 1}).setdefault("Order", _START_FIRST)


def without_order(stack: Stack, name: str) -> list[str]:
    """Return the names of the services whose files have no order for updates, and no start-first for rollbacks."""
    found = []
    for key, table in stack.services.items():
        rollback = Section(table, "").section("deploy").section("rollback_config")
        if not _stated(table)["Order"] and rollback.text("order") != _START_FIRST:
            found.append(service_name(name, key))
    return found


def _with_dependents(services: Sequence[api.ServiceSpec]) -> set[str]:
    """Return the services that a service outside their group names in `depends_on`."""
    return {
        item["Service"] for spec in services for item in spec.get("DependsOn") or () if item["Service"] != main_of(spec)
    }


def _stated(table: Table, has_dependents: bool = False) -> api.StatedUpdate:
    deploy = Section(table, "").section("deploy")
    update = deploy.section("update_config")
    return {
        "Order": "order" in update,
        "RollbackOrder": "order" in deploy.section("rollback_config"),
        "Pace": "parallelism" in update or "delay" in update,
        "Dependents": has_dependents,
    }


def _lasting(services: Sequence[api.ServiceSpec], stack: Stack) -> list[tuple[api.ServiceSpec, Table]]:
    """Return the specs and tables of the services that are neither jobs, migrations nor smoke tests."""
    return [
        (spec, table)
        for spec, (key, table) in zip(services, stack.services.items(), strict=True)
        if not is_job(spec) and not is_awaited(key, stack.services, COMPLETED)
        if not is_smoke_test(Section(table, f"services.{key}"))
    ]


def _share_volumes_of_one_program(services: Sequence[tuple[api.ServiceSpec, Table]]) -> None:
    """Allow several writers for each volume that two services of one build write, such as a web server and its worker.

    With more replicas, sharing would also change where the tasks run.
    """
    builds = {_image(spec): table["build"] for spec, table in services if table.get("build")}
    writers: dict[str, dict[str, api.ServiceSpec]] = {}
    for spec, _ in services:
        for mount in named_volumes(spec):
            if not mount.get("ReadOnly") and _volume_labels(mount):  # an external volume has no labels
                writers.setdefault(mount["Source"], {})[spec["Name"]] = spec
    for volume, specs in writers.items():
        programs = [builds[_image(spec)] for spec in specs.values() if _image(spec) in builds]
        if all(map(_is_single, specs.values())) and any(programs.count(build) > 1 for build in programs):
            for mount in (mount for spec in specs.values() for mount in named_volumes(spec)):
                if mount["Source"] == volume:
                    _volume_labels(mount).setdefault(SHARING, Sharing.ALL.value)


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


def _volume_labels(mount: api.Mount) -> api.Labels:
    return (mount.get("VolumeOptions") or {}).get("Labels") or {}
