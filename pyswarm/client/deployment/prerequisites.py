"""Finds the services of a stack that must get their specs before others. This module does no I/O."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import product

from pyswarm.client.inputs.mounts import named_volumes
from pyswarm.client.workloads import main_of
from pyswarm.common import api


def in_order(services: Iterable[api.ServiceSpec]) -> list[str]:
    """Return the services' names. Their order changes only where a prerequisite has to come earlier."""
    by_name = {service["Name"]: service for service in services}
    return list(_in_order(by_name, prerequisites(by_name)))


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
    others = [name for name in services if volumes[name] and name not in single]
    for name, first in product(others, single):
        if volumes[name] & volumes[first] and name not in _in_order([first], needed):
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
