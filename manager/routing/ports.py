"""The router's published ports, and their conflicts with the ports of users' services."""

from collections.abc import Iterator

from core.errors import InvalidArgument
from core.host_addresses import with_address
from core.model import Gateway, PortConfig, Protocol, RouterSpec, Service, ServiceSpec
from core.ports import RELAY_PORT
from core.settings.routes import HTTP_PORT, HTTPS_PORT, is_router
from manager.routing.settings import router_of, router_user
from manager.rules.teams import team_of
from manager.state.store import View


def router_ports(settings: RouterSpec) -> tuple[PortConfig, ...]:
    http = PortConfig("http", target_port=HTTP_PORT, published_port=settings.http_port)
    https = PortConfig("https", target_port=HTTPS_PORT, published_port=settings.https_port)
    return (http, https) if settings.tls else (http,)


def ports_of(spec: ServiceSpec) -> tuple[PortConfig, ...]:
    return spec.endpoint.ports if spec.endpoint is not None else ()


def own_ports(view: View) -> Iterator[int]:
    """Yield the ports that pyswarm itself uses in the whole cluster.

    Each manager chooses its own ports, which the store lacks. Its node reports a conflict with them.
    """
    yield RELAY_PORT
    yield from (gateway.spec.port for gateway in view.all(Gateway))


def port_conflict(view: View, settings: RouterSpec) -> str:
    """Return why a router with these settings cannot have its ports; empty if it can."""
    for service in view.services():
        for port in _held_by(service):
            if flag := _flag_for(settings, port):
                name = service.spec.name
                return (
                    f"the router needs port {port.published_port} for routes, but service {name} publishes "
                    f"{_shown(port)}. Remove that port from {name}, or move the router with `pyswarm router update "
                    f"{flag} PORT`. If {name} is a proxy that should forward to the router, add `--no-tls "
                    "--trusted-proxy CIDR`"
                )
    return ""


def check_new_ports(view: View, spec: ServiceSpec, former: ServiceSpec | None) -> None:
    """Raise InvalidArgument if `spec` adds a port of the router while a service has routes."""
    settings = router_of(view).spec
    for port in ports_of(spec):
        is_new = former is None or port not in ports_of(former)
        if is_new and (flag := _flag_for(settings, port)) and (user := router_user(view)):
            user = "other stacks" if team_of(view, spec.name) else user
            raise InvalidArgument(
                f"service {spec.name} cannot publish port {_shown(port)}: the router uses it for routes, such as those "
                f"of {user}. Use a route in place of the port, publish another port, or move the "
                f"router with `pyswarm router update {flag} PORT`"
            )


def _held_by(service: Service) -> Iterator[PortConfig]:
    """Yield the ports in a user's spec, and those that the allocator has chosen for it."""
    if not is_router(service.spec.task):
        wanted = ports_of(service.spec)
        automatic = {port.target_port for port in wanted if not port.published_port}
        yield from wanted
        yield from (port for port in service.endpoint.ports if port.target_port in automatic)


def _flag_for(settings: RouterSpec, port: PortConfig) -> str:
    """Return the flag that moves the router away from `port`; empty if the router does not need this port."""
    same = (own for own in router_ports(settings) if own.published_port == port.published_port)
    return next((f"--{own.name}-port" for own in same), "") if port.protocol is Protocol.TCP else ""


def _shown(port: PortConfig) -> str:
    return with_address(port.host_ip, port.published_port)
