"""The order in which a stack's services start, from the key `depends_on`."""

from collections.abc import Collection, Iterator, Mapping
from graphlib import CycleError, TopologicalSorter
from typing import Any

from pyswarm.client.compose.document import StackError, Table
from pyswarm.client.compose.names import scoped, undefined
from pyswarm.client.compose.section import Section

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
