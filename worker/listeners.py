"""Reads which TCP and UDP ports a container listens on, from the tables in /proc/PID/net."""

import struct
from collections.abc import Iterator, Sequence
from ipaddress import ip_address
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple

from core.known_software import setup_ports_of
from core.model import Protocol
from core.settings.ready import plain_address

_LISTENING = {Protocol.TCP: "0A", Protocol.UDP: "07"}
"""The states of sockets that accept new clients."""
_ENGINE_DNS = "127.0.0.11"
"""The address of the Docker Engine's own DNS server in each container."""


class Listener(NamedTuple):
    address: str
    port: int


def listeners_of(pid: int, protocol: Protocol = Protocol.TCP) -> list[Listener] | None:
    """Return the listening sockets in the network of the process `pid`, or None if the process has ended."""
    path = Path(f"/proc/{pid}/net/{protocol.name.lower()}")
    try:
        tables = [_read(table, protocol) for table in (path, path.with_name(f"{path.name}6")) if table.exists()]
    except OSError:
        return None
    return [item for table in tables for item in listeners(table, protocol)] if tables else None


def is_open_to_clients(pid: int, image: str) -> bool:
    """Return whether the process's network has a TCP port for other hosts, apart from those of a server's setup."""
    sockets = listeners_of(pid) or ()
    early = setup_ports_of(image)
    return any(port not in early and not plain_address(address).is_loopback for address, port in sockets)


def listeners(table: str, protocol: Protocol = Protocol.TCP) -> Iterator[Listener]:
    """Yield the listening sockets in the text of a table such as /proc/PID/net/tcp or udp6."""
    for line in table.splitlines()[1:]:
        _, local, _, state, *_ = line.split()
        address, _, port = local.partition(":")
        if state == _LISTENING[protocol] and (shown := _address(address)) != _ENGINE_DNS:
            yield Listener(shown, int(port, 16))


def addresses_for(port: int, found: Sequence[Listener]) -> list[str]:
    """Return the addresses at which a process in the container can reach `port`."""
    own = {item.address for item in found if item.port == port}
    everywhere = {"0.0.0.0": ["127.0.0.1"], "::": ["127.0.0.1", "::1"]}  # noqa: S104
    return list(dict.fromkeys(reached for address in sorted(own) for reached in everywhere.get(address, [address])))


def _read(path: Path, protocol: Protocol) -> str:
    """Return the text of a table. The kernel lists TCP connections last, so they are not read: there can be many."""
    with path.open() as table:
        if protocol is not Protocol.TCP:
            return table.read()
        return next(table) + "".join(takewhile(lambda line: line.split()[3] == _LISTENING[protocol], table))


def _address(text: str) -> str:
    """Convert an address in the kernel's format: 32-bit words in the byte order of the machine."""
    words = [int(text[start : start + 8], 16) for start in range(0, len(text), 8)]
    return str(ip_address(struct.pack(f"={len(words)}I", *words)))
