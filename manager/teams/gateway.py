"""Checks the gateway's settings."""

from core.errors import InvalidArgument
from core.model import GatewaySpec, Protocol, Service
from core.settings.routes import is_wildcard, parse_host
from manager.routing.ports import own_ports, ports_of, router_ports
from manager.routing.settings import router_of
from manager.rules.teams import gateway_of
from manager.state.store import View
from manager.teams.oidc import check_provider


def check_spec(view: View, spec: GatewaySpec) -> None:
    """Raise InvalidArgument if the gateway cannot have these settings."""
    if parse_host(spec.host) != spec.host or is_wildcard(spec.host):
        raise InvalidArgument("the gateway needs one host name in lower case, such as ops.example.com")
    check_provider(spec)
    for service in view.find(Service, "host", spec.host):
        raise InvalidArgument(f"service {service.spec.name} has a route for {spec.host}: choose another host name")
    former = gateway_of(view)
    keeps_port = former is not None and former.spec.port == spec.port
    if not keeps_port and not _is_free(view, spec.port):
        raise InvalidArgument(f"port {spec.port} is in use in the cluster: choose another with --port")


def _is_free(view: View, number: int) -> bool:
    """Return whether this TCP port is unused by the services, the router and the cluster itself."""
    if number == 0 or number in own_ports(view):
        return False
    ports = list(router_ports(router_of(view).spec))
    for service in view.services():
        ports += ports_of(service.spec)
        ports += service.endpoint.ports
    return not any(port.published_port == number and port.protocol is Protocol.TCP for port in ports)
