"""The flags --route, --route-add and --route-rm, and the routes in `service inspect --pretty`."""

from collections.abc import Iterator, Mapping, Sequence

from core.errors import InvalidArgument
from core.settings.routes import (
    Fields,
    parse_route,
    settings_of,
    valid_routes,
    with_default_port,
    with_routes,
    without_routes,
)
from pyswarm.cli.parsing.options import Parsed
from pyswarm.client.inputs.routes import parse_route_flag, parse_route_key
from pyswarm.common import api

ROUTE = Parsed("route", parse_route_flag)
ROUTE_KEY = Parsed("host[/path]", parse_route_key)


def change_routes(spec: api.ServiceSpec, add: Sequence[Fields], remove: Sequence[str] = ()) -> None:
    """Remove and add routes in the labels of `spec`. Raises InvalidArgument.

    A host name in `remove` stands for all its paths. An added route replaces one with the same host and path.
    """
    if not (add or remove):
        return
    published = (spec.get("EndpointSpec") or {}).get("Ports") or ()
    ports = [port["TargetPort"] for port in published if port.get("Protocol", "tcp") == "tcp"]
    routes = [parse_route(with_default_port(fields, ports)) for fields in add]
    keys = [route.key for route in routes]
    if len(set(keys)) < len(keys):
        raise InvalidArgument(f"the route {max(keys, key=keys.count)} is given twice: give one of them another path")
    kept = without_routes(spec.get("Labels") or {}, {*remove, *keys})
    spec["Labels"] = with_routes(kept, routes, ports)


def route_lines(labels: Mapping[str, str]) -> Iterator[str]:
    if routes := valid_routes(labels):
        yield "Routes:"
        yield from (f" {route.key}\t{settings_of(route)}" for route in routes)
