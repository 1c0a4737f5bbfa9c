"""Finds published ports that lead around a route's `password` or `allow`. A port with a host address is meant to."""

from collections.abc import Iterator
from typing import NamedTuple

from core.errors import ServiceRefused
from core.model import Protocol, ServiceSpec
from core.settings.service import settings_of
from manager.finding import Code, Finding, Severity
from manager.routing.ports import ports_of


class _OpenPort(NamedTuple):
    target: int
    published: int
    route: str
    protection: str
    """The route's key that the port evades."""

    @property
    def problem(self) -> str:
        return f"publishing port {self.target} lets any client around `{self.protection}` of the route {self.route}"

    @property
    def remedy(self) -> str:
        example = f"127.0.0.1:{self.published or ''}:{self.target}"
        return f"remove the port, which the route does not need, or give it an address, like {example}"


def check_open_ports(spec: ServiceSpec, former: ServiceSpec | None = None) -> None:
    """Raise ServiceRefused for such a port, unless `former` has it too: a running service can still be changed."""
    known = _open_ports(former) if former is not None else []
    for port in _open_ports(spec):
        if port not in known:
            raise ServiceRefused(spec.name, f"{port.problem}: {port.remedy}")


def of_open_ports(spec: ServiceSpec) -> Iterator[Finding]:
    return (Finding(Code.OPEN_PORT, Severity.ERROR, port.problem, port.remedy) for port in _open_ports(spec))


def _open_ports(spec: ServiceSpec) -> list[_OpenPort]:
    ports = [port for port in ports_of(spec) if port.protocol is Protocol.TCP and not port.host_ip]
    return [
        _OpenPort(port.target_port, port.published_port, route.key, "password" if route.password else "allow")
        for port in ports
        for route in settings_of(spec).routes
        if route.port == port.target_port and (route.password or route.allow)
    ]
