"""Checks the gateway's settings."""

from core.errors import InvalidArgument
from core.model import GatewaySpec, Protocol, Service
from core.settings.routes import is_wildcard, parse_host
from manager.queries.teams import gateway_of
from manager.routing.ports import own_ports, ports_of, router_ports
from manager.routing.settings import router_of
from manager.state.store import View
from manager.teams.oidc import check_provider


def check_spec(view: View, spec: GatewaySpec) -> None:
    """Raise InvalidArgument if the gateway cannot have these settings."""
    if parse_host(spec.host) != spec.host or is_wildcard(spec.host):
        raise InvalidArgument("the gateway needs one host name in lower case, such as ops.example.com")
    check_provider(spec)
    for service in view.find(Service, "host", spec.host):
        raise InvalidArgument(f"service {service.spec.name} has a route for {spec.host}: choose another host name")
    published = [port for service in view.services() for port in (*ports_of(service.spec), *service.endpoint.ports)]
    taken = {
        port.published_port
        for port in (*published, *router_ports(router_of(view).spec))
        if port.protocol is Protocol.TCP
    }
    former = gateway_of(view)
    if spec.port in (0, *taken, *own_ports(view)) and (former is None or former.spec.port != spec.port):
        raise InvalidArgument(f"port {spec.port} is in use in the cluster: choose another with --port")
