"""Keeps the host addresses of published ports if a client that does not know them updates a service.

Docker's command reads a spec into its own types and sends it back, so its ports lack the field `HostIP`.
"""

from collections.abc import Sequence
from dataclasses import replace

from core.errors import InvalidArgument
from core.model import PortConfig, ServiceSpec


def with_host_addresses(spec: ServiceSpec, is_stated: Sequence[bool], current: ServiceSpec) -> ServiceSpec:
    """Return `spec` with the current host address in each port whose request did not state one.

    Raises InvalidArgument if such a port is a changed form of a port with a host address.
    """
    unmatched = list(current.endpoint.ports if current.endpoint else ())
    if spec.endpoint is None or all(is_stated) or not any(port.host_ip for port in unmatched):
        return spec
    ports = list(spec.endpoint.ports)
    omitted = [position for position, stated in enumerate(is_stated) if not stated]
    stated_ports = {port for port, stated in zip(ports, is_stated, strict=True) if stated}
    unmatched = [port for port in unmatched if port not in stated_ports]
    kept, added = set(), []
    for position in omitted:
        port = ports[position]
        if known := next((other for other in unmatched if _identity(other) == _identity(port)), None):
            unmatched.remove(known)
            kept.add(_identity(port))
            ports[position] = replace(port, host_ip=known.host_ip)
        else:
            added.append(port)
    # With --publish-add and --publish-rm, Docker's command merges the ports that differ only in their addresses.
    ports += [port for port in unmatched if port.host_ip and _identity(port) in kept]
    for removed in (port for port in unmatched if port.host_ip and _identity(port) not in kept):
        if any(_replaces(port, removed) for port in added):
            raise InvalidArgument(
                f"port {removed.binding} has a host address, and this update would open it on all addresses: use "
                "`pyswarm service update` or `pyswarm stack deploy`, or send the port's field HostIP"
            )
    return replace(spec, endpoint=replace(spec.endpoint, ports=tuple(ports)))


def _identity(port: PortConfig) -> PortConfig:
    return replace(port, name="", host_ip="")


def _replaces(new: PortConfig, old: PortConfig) -> bool:
    return new.target_port == old.target_port or 0 < new.published_port == old.published_port
