"""The order in which a stack's services start, from the key `depends_on`."""

from collections.abc import Collection, Iterator, Mapping
from functools import partial
from graphlib import CycleError, TopologicalSorter

from pyswarm.client.compose.document import KeyWarning, StackError, Table
from pyswarm.client.compose.names import service_name, undefined
from pyswarm.client.compose.section import Section
from pyswarm.common import api

_KEY = "depends_on"
_STARTED, HEALTHY, COMPLETED = "service_started", "service_healthy", "service_completed_successfully"


def in_start_order(services: dict[str, Table]) -> dict[str, Table]:
    """Return the services in an order in which each service comes after its dependencies.

    Raises StackError if there is no such order.
    """
    graph = {name: list(service.get(_KEY) or ()) for name, service in services.items()}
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


def settle_dependencies(
    services: dict[str, Table], defined: Collection[str], like_docker: Collection[str]
) -> Iterator[str]:
    """Complete each `depends_on`, and remove the services that are not in `services`. Yield warnings.

    `defined` has the services of all profiles. Raises StackError if a required dependency is not among them, unless
    the file's name is in `like_docker`: `docker stack` ignores the key, so its files name services of other stacks.
    """
    for name, service in services.items():
        section = Section(service, f"services.{name}").section(_KEY)
        for other, item in list(section.table.items()):
            place, dependency = section.table.place_of(other), section.section(other)
            warning = partial(KeyWarning, place, dependency.path)
            if dependency.flag("restart"):
                yield KeyWarning(
                    place,
                    f"{dependency.path}.restart",
                    "ignored, because the services restart independently: remove the key",
                )
            if other in services:
                section.table[other] = item = item.without()
                item.put("condition", item.get("condition", _STARTED), item.place_of("condition"))
                continue
            del section.table[other]
            if dependency.flag("required") is False:
                continue
            if other in defined:
                yield warning(f"ignored, because service {other} belongs to a profile that was not chosen")
            elif place.file in like_docker:
                yield warning("ignored as by `docker stack`, because there is no such service; Compose refuses this")
            else:
                raise StackError(place, section.path, undefined(other, "services", defined))


def add_linked_services(services: dict[str, Table], like_docker: Collection[str]) -> None:
    """Let each service wait for those in its `links`, unless they wait for it or the file is in `like_docker`."""
    for name, service in services.items():
        for link in service.get("links") or ():
            other, place = link.partition(":")[0], service.places["links"]
            table = service.get(_KEY) or Table(place)
            is_new = other in services and other not in table and place.file not in like_docker
            if is_new and name not in awaited_by(other, services):
                table.put(other, Table(place, condition=_STARTED), place)
                service.put(_KEY, table, service.places.get(_KEY, place))


def awaited_by(name: str, services: Mapping[str, Table]) -> set[str]:
    """Return `name` and all services for which it waits, also through others."""
    found, open_names = {name}, [name]
    while open_names:
        new = (services[open_names.pop()].get(_KEY) or {}).keys() - found
        found |= new
        open_names += new
    return found


def dependencies(service: Section, services: Collection[str], stack: str) -> list[api.Dependency]:
    """Return the service's value for the API's field `DependsOn`. Omit dependencies that are not in `services`."""
    section = service.section(_KEY)
    return [
        {
            "Service": service_name(stack, other),
            "Condition": item.text("condition"),
            "Required": item.flag("required") is not False,
        }
        for other in sorted(section.table)
        if other in services
        for item in [section.section(other)]
    ]


def is_awaited(name: str, services: Mapping[str, Table], condition: str) -> bool:
    """Return whether one of `services` waits until the service called `name` meets the condition."""
    waiting = (service.get(_KEY) or {} for service in services.values())
    return any(table.get(name, {}).get("condition") == condition for table in waiting)
