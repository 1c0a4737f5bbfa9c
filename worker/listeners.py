"""Reads which TCP and UDP ports a container listens on, from the tables in /proc/PID/net."""

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from core.known_software import setup_ports_of
from core.linux import listening
from core.model import Protocol
from core.model.dns import RESOLVER
from core.settings.ready import plain_address


class Listener(NamedTuple):
    address: str
    port: int


def listeners_of(pid: int, protocol: Protocol = Protocol.TCP) -> list[Listener] | None:
    """Return the listening sockets in the network of the process `pid`, or None if the process has ended."""
    try:
        found = [item.binding for item in listening.sockets(protocol, Path(f"/proc/{pid}"))]
    except OSError:
        return None
    return [Listener(item.host_ip, item.port) for item in found if item.host_ip != RESOLVER]


def is_open_to_clients(pid: int, image: str) -> bool:
    """Return whether the process's network has a TCP port for other hosts, apart from those of a server's setup."""
    sockets = listeners_of(pid) or ()
    early = setup_ports_of(image)
    return any(port not in early and not plain_address(address).is_loopback for address, port in sockets)


def addresses_for(port: int, found: Sequence[Listener]) -> list[str]:
    """Return the addresses at which a process in the container can reach `port`."""
    own = {item.address for item in found if item.port == port}
    everywhere = {"0.0.0.0": ["127.0.0.1"], "::": ["127.0.0.1", "::1"]}  # noqa: S104
    return list(dict.fromkeys(reached for address in sorted(own) for reached in everywhere.get(address, [address])))
