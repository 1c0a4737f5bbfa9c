"""What other programs have changed in the host's network configuration, and which parts of it can be repaired."""

from enum import Enum
from typing import NamedTuple


class TableChange(NamedTuple):
    table: str
    """The family and the name, like `inet pyswarm`."""
    sender: int
    """The netlink port of the program that has changed the table; 0 for the kernel."""


class HostChanges(NamedTuple):
    """Tells which parts to compare with the wanted state. The changes can be harmless, or this program's own."""

    tables: frozenset[TableChange] = frozenset()
    is_incomplete: bool = False
    """Whether the kernel has dropped events, so that `tables` can lack changes."""
    firewall: bool = False
    """Whether iptables' rules or other programs' tables may have changed."""
    links: bool = False
    """Whether links, addresses, routes, routing rules or the links' settings may have changed."""


class Part(Enum):
    """A part of the host's configuration. The values are labels of a metric."""

    NFTABLES = "nftables"
    IPTABLES = "iptables"
    LINKS = "links"
    ROUTES = "routes"
    FORWARDING = "forwarding"
