"""Validation of published ports."""

from core.errors import InvalidArgument
from core.host_addresses import PortHolders, is_loopback, parse_host_address
from core.model import EndpointMode, EndpointSpec, PortConfig, Protocol, PublishMode

_LAST_PORT = 65_535


def validate_endpoint(endpoint: EndpointSpec) -> None:
    published = PortHolders[PortConfig]()
    for port in endpoint.ports:
        _validate_port(port)
        if endpoint.mode is EndpointMode.DNSRR and port.publish_mode is PublishMode.INGRESS:
            raise InvalidArgument("EndpointSpec: port published with ingress mode can't be used with dnsrr mode")
        if port.published_port and not published.is_free(port.binding):
            others = [str(other.binding) for other in published.of(port.binding) if other.host_ip != port.host_ip]
            overlap = f" overlaps with {others[0]}: remove one of them" if others else ""
            raise InvalidArgument(f"EndpointSpec: duplicate published ports provided: {port.binding}{overlap}")
        published.add(port.binding, port)


def _validate_port(port: PortConfig) -> None:
    if not 1 <= port.target_port <= _LAST_PORT:
        raise InvalidArgument(f"EndpointSpec: target port {port.target_port} must be from 1 to {_LAST_PORT}")
    if not 0 <= port.published_port <= _LAST_PORT:
        raise InvalidArgument(f"EndpointSpec: published port {port.published_port} must be from 1 to {_LAST_PORT}")
    if port.host_ip != (address := parse_host_address(port.host_ip)):
        raise InvalidArgument(f"EndpointSpec: write the host address {port.host_ip} as {address}")
    is_for_kernel = port.protocol is Protocol.SCTP and port.publish_mode is PublishMode.INGRESS
    if is_for_kernel and (":" in address or is_loopback(address)):
        raise InvalidArgument(
            f"EndpointSpec: SCTP ports in mode ingress work only for IPv4 clients on other hosts, so not on {address}: "
            "use another host address, or mode host"
        )
