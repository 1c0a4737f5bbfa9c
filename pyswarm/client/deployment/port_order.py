"""The order in which services are updated if a published port moves from one service to another."""

from collections.abc import Mapping, Sequence
from graphlib import CycleError, TopologicalSorter

from core.errors import InvalidArgument
from core.host_addresses import PortHolders
from pyswarm.common import api


def port_holders(services: Sequence[api.ServiceSpec], existing: Mapping[str, api.Service]) -> list[str]:
    """Return the names of the services that hold a port which another service will publish.

    These services must be updated before all others, in the returned order. `services` are the new specs. `existing`
    maps names to services in the cluster.

    Raises InvalidArgument if services exchange their ports, because then there is no such order.
    """
    held = PortHolders[tuple[str, str]]()
    for service in services:
        name = service["Name"]
        for port, mode in published_ports(
            existing[name]["Spec"].get("EndpointSpec") if name in existing else None
        ).items():
            held.add(port, (name, mode))
    graph = {
        service["Name"]: {
            holder
            for port, mode in published_ports(service.get("EndpointSpec")).items()
            for holder, held_mode in held.of(port)
            if holder != service["Name"] and "ingress" in (mode, held_mode)
        }
        for service in services
    }
    holders = set().union(*graph.values())
    try:
        return [name for name in TopologicalSorter(graph).static_order() if name in holders]
    except CycleError as error:
        names = sorted(set(error.args[1]))
        raise InvalidArgument(
            f"services {' and '.join(names)} cannot exchange published ports in one step: first deploy {names[0]} "
            "without these ports"
        ) from None


def published_ports(endpoint: api.Endpoint | api.EndpointSpec | None) -> dict[tuple[str, int, str], str]:
    """Return the mode of each published port that has a number. The keys are protocol, number and host address."""
    return {
        (port.get("Protocol", "tcp"), port["PublishedPort"], port.get("HostIP", "")): port.get("PublishMode", "ingress")
        for port in (endpoint.get("Ports") if endpoint else None) or ()
        if port.get("PublishedPort")
    }
