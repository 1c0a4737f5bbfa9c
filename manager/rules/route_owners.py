"""Decides whether a service may have a route: each host name belongs to one stack, and each path to one service."""

from collections import Counter
from collections.abc import Iterable, Iterator

from core.model import Service, ServiceSpec
from core.model.routes import Route
from core.settings.labels import STACK
from core.settings.routes import OFF, is_wildcard, tls_of, wildcard_of
from core.settings.service import settings_of
from manager.rules.teams import gateway_of
from manager.state.store import View


def owner_of(spec: ServiceSpec) -> str:
    """Return who owns the service's host names: `stack NAME`, or `service NAME` outside of stacks."""
    return f"stack {spec.labels[STACK]}" if spec.labels.get(STACK) else f"service {spec.name}"


def new_routes(spec: ServiceSpec, former: ServiceSpec | None) -> list[Route]:
    """Return the routes of `spec` that its owner did not have in `former`, with the same settings."""
    if not (routes := settings_of(spec).routes):
        return []
    known = settings_of(former).routes if former is not None and owner_of(former) == owner_of(spec) else ()
    return list(Counter(routes) - Counter(known))


def route_conflict(view: View, spec: ServiceSpec, former: ServiceSpec | None, with_stack: bool = False) -> str:
    """Return why the service cannot change from `former` to `spec`, or an empty string.

    Only new routes count, so a stored conflict prevents no update. `with_stack` means
    that the caller changes the other services of the stack too, so that their present routes do not count.
    """
    routes = new_routes(spec, former)
    if not routes:
        return ""
    if (gateway := gateway_of(view)) and any(gateway.spec.host in route.hosts for route in routes):
        return f"the host name {gateway.spec.host} belongs to the gateway: use another name"
    others = {service.spec.name: service.spec for service in _neighbours(view, routes)}
    others.pop(spec.name, None)
    if with_stack:
        others = {name: other for name, other in others.items() if owner_of(other) != owner_of(spec)}
    users: dict[str, list[tuple[str, Route]]] = {}
    foreign: dict[str, tuple[ServiceSpec, str]] = {}
    for other in (spec, *(others[name] for name in sorted(others))):
        for route in settings_of(other).routes:
            for host in route.hosts:
                users.setdefault(host, []).append((other.name, route))
                if owner_of(other) != owner_of(spec):
                    foreign.setdefault(host, (other, host))
    below = {wildcard_of(host): found for host, found in foreign.items()}
    for route in routes:
        for host in route.hosts:
            if taken := foreign.get(host) or foreign.get(wildcard_of(host)) or below.get(host):
                return _taken(host, *taken)
            peers = list(users[host])
            peers.remove((spec.name, route))
            if reason := next(filter(None, (_contradiction(host, route, *peer) for peer in peers)), ""):
                return reason
    return ""


def _neighbours(view: View, routes: Iterable[Route]) -> Iterator[Service]:
    """Yield the services with host names that overlap those of `routes`."""
    hosts = {host for route in routes for host in route.hosts}
    for host in hosts | set(map(wildcard_of, hosts)):
        yield from view.find(Service, "host", host)
    for host in filter(is_wildcard, hosts):
        yield from view.find(Service, "domain", host)


def _taken(host: str, other: ServiceSpec, other_host: str) -> str:
    overlap = "" if host == other_host else f"overlaps {other_host}, which "
    service = f" (service {other.name})" if other.labels.get(STACK) else ""
    return (
        f"the host name {host} {overlap}belongs to {owner_of(other)}{service}: use another name, or remove that route "
        "first. Only services of one stack can share a name"
    )


def _contradiction(host: str, route: Route, service: str, other_route: Route) -> str:
    """Return why two routes of one owner cannot both use the name `host`, or an empty string."""
    where = f"the route {other_route.key} of service {service}"
    if route.key == other_route.key:
        return f"service {service} already has the route {route.key}: use another path, or remove that route first"
    if route.host != other_route.host:
        use = "serves it" if host == other_route.host else "redirects it"
        return f"the host name {host} cannot lead to {route.host}, because {where} {use}: remove it from one route"
    is_plain_path = host == route.host and OFF in (route.tls, other_route.tls)  # it needs no certificate
    if tls_of(route, host) != tls_of(other_route, host) and not is_plain_path:
        return (
            f"the route {route.key} has tls {route.tls}, but {where} has tls {other_route.tls}: {host} can have only "
            "one certificate. Give both routes the same tls, in one deployment if both must change"
        )
    return ""
