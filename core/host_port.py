"""Addresses with a port, as users write them."""

from dataclasses import dataclass

from core.errors import InvalidArgument
from core.ports import MANAGER_PORT


@dataclass(frozen=True)
class HostPort:
    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def parse_host_port(text: str, default_port: int = MANAGER_PORT) -> HostPort:
    """Parse `host`, `host:port`, `[v6]` or `[v6]:port`. Raises InvalidArgument."""
    host, port = text, ""
    if text.startswith("["):
        host, bracket, rest = text[1:].partition("]")
        port = rest.removeprefix(":")
        if not bracket or (rest and not rest.startswith(":")):
            raise InvalidArgument(f"invalid address {text!r}: write it like [2001:db8::1]:2377")
    elif text.count(":") == 1:
        host, port = text.split(":")
    if not host or any(c.isspace() or c == "/" for c in host):
        raise InvalidArgument(f"invalid address {text!r}: write it like 192.0.2.1:{default_port}")
    if not port:
        return HostPort(host, default_port)
    if not (port.isascii() and port.isdigit() and 0 < int(port) < 65536):
        raise InvalidArgument(f"invalid port {port!r} in {text!r}: use a number from 1 to 65535")
    return HostPort(host, int(port))
