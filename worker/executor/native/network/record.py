"""Stores how a task is connected, in the task's folder. A restarted daemon undoes the connection from this record."""

import json
from pathlib import Path
from typing import NamedTuple

from core.model import PortConfig, Protocol, PublishMode

_FILE = "network.json"


class Link(NamedTuple):
    """A veth pair between a bridge and a task."""

    name: str
    """The name of the end on the host."""
    bridge: str
    addresses: tuple[str, ...]
    """The task's addresses, with prefix lengths."""
    mac: str


class Record(NamedTuple):
    links: tuple[Link, ...] = ()
    """In the order of the task's interfaces eth0, eth1 and so on."""
    ports: tuple[PortConfig, ...] = ()
    """The host-mode ports, with their numbers on the host."""

    @property
    def addresses(self) -> tuple[str, ...]:
        """The addresses of all links, without prefix lengths."""
        return tuple(address.partition("/")[0] for link in self.links for address in link.addresses)

    @property
    def address(self) -> str:
        """The first IPv4 address; empty in the host's network."""
        return next((address for address in self.addresses if ":" not in address), "")


def save(folder: Path, record: Record) -> None:
    ports = [(port.name, port.protocol, port.target_port, port.published_port, port.host_ip) for port in record.ports]
    (folder / _FILE).write_text(json.dumps({"links": record.links, "ports": ports}))


def load(folder: Path) -> Record:
    """Return an empty record if the task is not connected."""
    try:
        data = json.loads((folder / _FILE).read_bytes())
        links = tuple(Link(name, bridge, tuple(addresses), mac) for name, bridge, addresses, mac in data["links"])
        ports = tuple(
            PortConfig(name, Protocol(protocol), target, published, PublishMode.HOST, host_ip)
            for name, protocol, target, published, host_ip in data["ports"]
        )
    except FileNotFoundError, ValueError, KeyError, TypeError:  # links are created only after the record is complete
        return Record()
    return Record(links, ports)


def delete(folder: Path) -> None:
    (folder / _FILE).unlink(missing_ok=True)
