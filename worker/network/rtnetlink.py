"""Reads the host's interfaces, addresses and routes from the kernel. All functions raise OSError if it refuses.

The C library names an address after its label (`eth0:1`) instead of its interface, and /proc/net/route has only one
routing table.
"""

import errno
import socket
import struct
import sys
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from typing import NamedTuple

from core.linux import netlink
from core.linux.netlink import ACKNOWLEDGE, DUMP, attributes, text

IPAddress = IPv4Address | IPv6Address
IPNetwork = IPv4Network | IPv6Network

_GET_LINK, _GET_ADDRESS, _GET_ROUTE = 18, 22, 26
_LINK_NAME, _LINK_MTU, _LINK_INFO, _LINK_PROPERTIES, _LINK_KIND = 3, 4, 18, 52, 1
_LINK_MASTER, _LINK_PORT, _HAIRPIN = 10, 12, 4
_BRIDGE_FAMILY = 7
_PEER, _LOCAL, _LABEL = 1, 2, 3
_DESTINATION, _DEVICE, _GATEWAY, _NEXT_HOPS, _VIA = 1, 4, 5, 9, 18
_LOOPBACK = 0x8
_SECONDARY, _DEPRECATED = 0x01, 0x20
"""Flags of addresses. For IPv6, the first one marks a temporary address."""
_MAIN_TABLE, _LOCAL_TABLE = 254, 255
_ROUTE_TYPES = (1, 6, 7, 8)
"""unicast, blackhole, unreachable and prohibit."""
_CACHED = 0x200
"""The flag of an entry that only records the path MTU to one address."""

_LINK = struct.Struct("=4xiI4x")
_ADDRESS = struct.Struct("=BBBxI")
_ROUTE = struct.Struct("=BBxxBxxBI")
_NEXT_HOP = struct.Struct("=Hxxi")


class Interface(NamedTuple):
    name: str
    mtu: int
    carries_packets: bool
    """False for `lo` and dummy interfaces, which only hold addresses."""
    altnames: tuple[str, ...]


class BridgePort(NamedTuple):
    name: str
    bridge: str
    is_hairpin: bool


class Address(NamedTuple):
    interface: int
    """The interface's index."""
    local: IPAddress
    subnet: IPNetwork
    """For a point-to-point address, the subnet of the peer."""
    label: str
    """The interface's name, unless the address has its own label. Empty for IPv6."""
    is_primary: bool
    """False for secondary, temporary and deprecated addresses."""


class Route(NamedTuple):
    destination: IPNetwork
    interfaces: tuple[int, ...]
    gateways: tuple[IPAddress, ...]
    is_main: bool
    """Whether the route is in the main table."""


def interface(index: int) -> Interface | None:
    """Return the interface with this index; None if it does not exist."""
    try:
        (message,) = _request(_GET_LINK, ACKNOWLEDGE, _LINK.pack(index, 0))
    except OSError as error:
        if error.errno == errno.ENODEV:
            return None
        raise
    _, flags = _LINK.unpack_from(message)
    found = dict(attributes(message[_LINK.size :]))
    kind = text(dict(attributes(found.get(_LINK_INFO, b""))).get(_LINK_KIND, b""))
    altnames = tuple(text(name) for _, name in attributes(found.get(_LINK_PROPERTIES, b"")))
    carries_packets = not flags & _LOOPBACK and kind != "dummy"
    return Interface(text(found[_LINK_NAME]), _number(found[_LINK_MTU]), carries_packets, altnames)


def bridge_ports() -> Iterator[BridgePort]:
    """Yield the interfaces that belong to a bridge."""
    names = dict(socket.if_nameindex())
    for message in _request(_GET_LINK, DUMP, bytes([_BRIDGE_FAMILY]).ljust(_LINK.size, b"\0")):
        found = dict(attributes(message[_LINK.size :]))
        if _LINK_PORT in found and (bridge := names.get(_number(found.get(_LINK_MASTER)))):
            mode = next((value for kind, value in attributes(found[_LINK_PORT]) if kind == _HAIRPIN), None)
            yield BridgePort(text(found[_LINK_NAME]), bridge, bool(_number(mode)))


def addresses() -> Iterator[Address]:
    """Yield the host's IPv4 and IPv6 addresses."""
    for message in _request(_GET_ADDRESS, DUMP, bytes(_ADDRESS.size)):
        family, length, flags, index = _ADDRESS.unpack_from(message)
        if family in (socket.AF_INET, socket.AF_INET6):
            found = dict(attributes(message[_ADDRESS.size :]))
            local = found.get(_LOCAL) or found[_PEER]
            subnet = ip_network((found.get(_PEER, local), length), strict=False)
            is_primary = not flags & (_SECONDARY | _DEPRECATED)
            yield Address(index, ip_address(local), subnet, text(found.get(_LABEL, b"")), is_primary)


def routes(version: int) -> Iterator[Route]:
    """Yield the routes of all tables for this IP version, except those to the host's own addresses."""
    wanted, size = (socket.AF_INET, 4) if version == 4 else (socket.AF_INET6, 16)
    for message in _request(_GET_ROUTE, DUMP, _ROUTE.pack(wanted, 0, 0, 0, 0)):
        family, length, table, kind, flags = _ROUTE.unpack_from(message)
        # A kernel without IPv6 answers with the routes of all other families.
        if family != wanted or table == _LOCAL_TABLE or kind not in _ROUTE_TYPES or flags & _CACHED:
            continue
        found = dict(attributes(message[_ROUTE.size :]))
        hops = list(_next_hops(found[_NEXT_HOPS])) if _NEXT_HOPS in found else [(_number(found.get(_DEVICE)), found)]
        gateways = (hop.get(_GATEWAY) or hop.get(_VIA, b"")[2:] for _, hop in hops)  # _VIA begins with the family
        yield Route(
            ip_network((found.get(_DESTINATION, bytes(size)), length)),
            tuple(index for index, _ in hops if index),
            tuple(ip_address(gateway) for gateway in gateways if gateway),
            table == _MAIN_TABLE,
        )


def _next_hops(data: bytes) -> Iterator[tuple[int, dict[int, bytes]]]:
    """Yield the interface's index and the attributes of each next hop of a multipath route."""
    while data:
        size, index = _NEXT_HOP.unpack_from(data)
        yield index, dict(attributes(data[_NEXT_HOP.size : size]))
        data = data[size:]


def _request(kind: int, flags: int, body: bytes) -> Iterator[bytes]:
    with netlink.open_socket(netlink.ROUTE) as sock:
        yield from netlink.request(sock, kind, flags, body)


def _number(value: bytes | None) -> int:
    return int.from_bytes(value or b"", sys.byteorder)
