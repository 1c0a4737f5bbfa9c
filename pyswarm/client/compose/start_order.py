"""The order in which a stack's services start, from the key `depends_on` and from shared volumes."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from graphlib import CycleError, TopologicalSorter
from itertools import product
from typing import Any

from pyswarm.client.compose.document import StackError, Table
from pyswarm.client.compose.names import scoped, undefined
from pyswarm.client.compose.section import Section
from pyswarm.client.inputs.mounts import named_volumes

Json = dict[str, Any]

_KEY = "depends_on"


def in_start_order(services: dict[str, Table]) -> dict[str, Table]:
    """Return the services in an order in which each service comes after its dependencies.

    Raises StackError if there is no such order.
    """
    graph = {
        name: [other for other in service.get(_KEY) or () if other in services] for name, service in services.items()
    }
    try:
        return {name: services[name] for name in TopologicalSorter(graph).static_order()}
    except CycleError as error:
        cycle = error.args[1][::-1]
    name, other = cycle[:2]
    raise StackError(
        services[name][_KEY].place_of(other),
        f"services.{name}.{_KEY}",
        f"services cannot wait for each other: {' -> '.join(cycle)}",
    )


def check_dependencies(services: dict[str, Table]) -> None:
    """Raise StackError if a required dependency is not defined. `services` has the services of all profiles."""
    for name, service in services.items():
        for other, item in (service.get(_KEY) or {}).items():
            if other not in services and Section(item, "").flag("required") is not False:
                place = service[_KEY].place_of(other)
                raise StackError(place, f"services.{name}.{_KEY}", undefined(other, "services", services))


def dependency_warnings(services: dict[str, Table]) -> Iterator[str]:
    """Yield a warning for each part of `depends_on` that has no effect."""
    for name, service in services.items():
        table = service.get(_KEY) or Table(service.place)
        for other, item in table.items():
            start = f"{table.place_of(other)}: services.{name}.{_KEY}.{other}"
            if other not in services and Section(item, "").flag("required") is not False:
                yield f"{start}: ignored, because service {other} belongs to a profile that was not chosen"
            if Section(item, "").flag("restart"):
                yield f"{start}.restart: ignored, because the services restart independently"


def dependencies(service: Section, services: Collection[str], stack: str) -> list[Json]:
    """Return the service's value for the API's field `DependsOn`. Omit dependencies that are not in `services`."""
    section = service.section(_KEY)
    return [
        {
            "Service": scoped(stack, other),
            "Condition": item.text("condition"),
            "Required": item.flag("required") is not False,
        }
        for other in sorted(section.table)
        if other in services
        for item in [section.section(other)]
    ]


def must_complete(name: str, services: Mapping[str, Table]) -> bool:
    """Return whether one of `services` waits until the service called `name` has completed."""
    waiting = (service.get(_KEY) or {} for service in services.values())
    return any(table.get(name, {}).get("condition") == "service_completed_successfully" for table in waiting)


def independent_groups(services: Iterable[Json], size: int) -> Iterator[list[Json]]:
    """Split `services` into groups of at most `size` services. Each service comes after its prerequisites' groups.

    The order of the services changes only where a prerequisite has to come earlier.
    """
    by_name = {service["Name"]: service for service in services}
    needed = _prerequisites(by_name)
    group: dict[str, Json] = {}
    for name in _in_order(by_name, needed):
        if len(group) == size or group.keys() & needed[name]:
            yield list(group.values())
            group = {}
        group[name] = by_name[name]
    if group:
        yield list(group.values())


def _prerequisites(services: Mapping[str, Json]) -> dict[str, list[str]]:
    """Return, for each service, its dependencies and the services that bind its volumes to a node.

    A service with one replica binds its volumes. If other services with the same volume were created first, their tasks
    would start on any node, each with an empty volume. Dependencies take precedence over this rule.
    """
    needed = {
        name: [item["Service"] for item in service.get("DependsOn") or () if item["Service"] in services]
        for name, service in services.items()
    }
    volumes = {name: {mount["Source"] for mount in named_volumes(service)} for name, service in services.items()}
    single = [name for name, service in services.items() if volumes[name] and _has_one_replica(service)]
    for name, first in product(services, single):
        if volumes[name] & volumes[first] and name not in single and name not in _in_order([first], needed):
            needed[name].append(first)
    return needed


def _has_one_replica(service: Json) -> bool:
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
