"""Divides the services of a stack into groups. The services of one group can be sent at the same time."""

import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import product

from pyswarm.client.connection import Client, path_to
from pyswarm.client.deployment.port_order import has_released_ports, port_holders
from pyswarm.client.inputs.mounts import named_volumes
from pyswarm.client.retry import with_retries
from pyswarm.client.workloads import main_of
from pyswarm.common import api

_MAX_POLLS = 50
_POLL = 0.1
"""Seconds between two polls."""


def groups_to_send(
    client: Client, services: Sequence[api.ServiceSpec], existing: Mapping[str, api.Service], size: int
) -> Iterator[list[api.ServiceSpec]]:
    """Yield groups of at most `size` services. The caller sends a group before it requests the next one.

    Services that give up a published port to another service come first, one at a time. `services` are the
    new specs. `existing` maps names to the stack's services in the cluster.
    """
    by_name = {service["Name"]: service for service in services}
    holders = port_holders(services, existing)
    for name in holders:
        yield [by_name[name]]
        _wait_for_release(client, existing[name])
    yield from independent_groups((service for name, service in by_name.items() if name not in holders), size)


def _wait_for_release(client: Client, before: api.Service) -> None:
    """Wait until other services can publish the ports that a service has given up.

    `before` is the service before its update. Stop waiting after some seconds. If the managers have not released a port
    by then, they refuse the other service, and their error names the port.
    """
    for _ in range(_MAX_POLLS):
        service = with_retries(lambda: client.get(path_to("/services", before["ID"])), "Not all services were sent.")
        if has_released_ports(before, service):
            return
        time.sleep(_POLL)


def independent_groups(services: Iterable[api.ServiceSpec], size: int) -> Iterator[list[api.ServiceSpec]]:
    """Split `services` into groups of at most `size` services. Each service comes after its prerequisites' groups.

    The order of the services changes only where a prerequisite has to come earlier.
    """
    by_name = {service["Name"]: service for service in services}
    needed = prerequisites(by_name)
    group: dict[str, api.ServiceSpec] = {}
    for name in _in_order(by_name, needed):
        if len(group) == size or group.keys() & needed[name]:
            yield list(group.values())
            group = {}
        group[name] = by_name[name]
    if group:
        yield list(group.values())


def prerequisites(services: Mapping[str, api.ServiceSpec]) -> dict[str, list[str]]:
    """Return, for each service, its dependencies and the services that bind its volumes to a node.

    A service with one replica binds its volumes. If other services with the same volume were created first, their tasks
    would start on any node, each with an empty volume. Dependencies take precedence over this rule.

    Sidecars come right before their main service. Its new tasks would otherwise start without them, and be replaced.
    """
    needed = {
        name: [item["Service"] for item in service.get("DependsOn") or () if item["Service"] in services]
        for name, service in services.items()
    }
    mains = {name: main for name, service in services.items() if (main := main_of(service)) in services}
    for name, main in mains.items():
        needed[name] = [other for other in (*needed[name], *needed[main]) if other != main]
    for name, main in mains.items():
        needed[main].append(name)
    volumes = {name: {mount["Source"] for mount in named_volumes(service)} for name, service in services.items()}
    single = [name for name in services if volumes[name] and _has_one_replica(services[mains.get(name, name)])]
    for name, first in product(services, single):
        if volumes[name] & volumes[first] and name not in single and name not in _in_order([first], needed):
            needed[name].append(first)
    return needed


def _has_one_replica(service: api.ServiceSpec) -> bool:
    mode = service["Mode"]
    return "Replicated" in mode and (mode["Replicated"] or {}).get("Replicas", 1) == 1


def _in_order(names: Iterable[str], needed: Mapping[str, Sequence[str]]) -> Iterator[str]:
    """Yield `names` and all that they need, each name once and after those that it needs."""
    seen: set[str] = set()
    stack = [(name, False) for name in reversed(list(names))]
    while stack:
        name, is_ready = stack.pop()
        if is_ready:
            yield name
        elif name not in seen:
            seen.add(name)
            stack += [(name, True), *((other, False) for other in reversed(needed[name]))]
