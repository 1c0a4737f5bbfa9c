"""Checks the label with which a service requests the PROXY protocol."""

from core.errors import InvalidArgument
from core.model import Protocol, PublishMode, Service, ServiceSpec
from core.settings.proxy_protocol import LABEL, proxy_versions


def check_proxied_ports(spec: ServiceSpec, current: Service | None = None) -> None:
    """Check the label in `spec`. `current` is the service before its update.

    Raise InvalidArgument if the label is malformed, or names a port that is not a TCP port in mode ingress.
    """
    versions = proxy_versions(spec.labels)
    if not versions:
        return
    wanted = spec.endpoint.ports if spec.endpoint else ()
    chosen = {port.target_port for port in wanted if not port.published_port}
    assigned = current.endpoint.ports if current else ()  # with the published ports that the cluster has chosen
    ports = (*wanted, *(port for port in assigned if port.target_port in chosen))
    relayed = {
        port.published_port
        for port in ports
        if port.protocol is Protocol.TCP and port.publish_mode is PublishMode.INGRESS
    }
    for number in versions:
        if number not in relayed:
            raise InvalidArgument(
                f"label {LABEL}: the service does not publish TCP port {number} in mode ingress: "
                "publish the port, or remove it from the label"
            )
