"""Finds the link over which this host reaches the other nodes."""

import socket
from contextlib import suppress
from ipaddress import ip_address

from core.ports import DATA_PATH_PORT
from worker.network import rtnetlink
from worker.network.plan import DEFAULT_LINK, NodeLink

_MTU_OPTIONS = {socket.AF_INET: (socket.IPPROTO_IP, 14), socket.AF_INET6: (socket.IPPROTO_IPV6, 24)}
"""The socket options IP_MTU and IPV6_MTU."""


def link_with(address: str, other: str = "") -> NodeLink:
    """Return the link of a node with `address`. `other` is the address of another node, if one is known.

    The MTU is that of the address's interface. Behind a NAT, no interface has the address; an address on `lo` or on a
    dummy interface says nothing about the link. Then the MTU is that of the route to `other`, or of the default route.
    """
    try:
        wanted = ip_address(address)
    except ValueError:  # the address is unknown, or a host name
        return DEFAULT_LINK
    holders = (rtnetlink.interface(item.interface) for item in rtnetlink.addresses() if item.local == wanted)
    own = [holder for holder in holders if holder is not None]
    mtu = min((holder.mtu for holder in own if holder.carries_packets), default=0)
    return NodeLink(address if own else "", mtu or _mtu_to(other) or default_mtu(wanted.version))


def _mtu_to(address: str) -> int:
    """Return the MTU of the route to `address`; 0 if there is no route. No packet is sent."""
    with suppress(OSError, ValueError):
        family = socket.AF_INET if ip_address(address).version == 4 else socket.AF_INET6
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect((address, DATA_PATH_PORT))
            return probe.getsockopt(*_MTU_OPTIONS[family])
    return 0


def default_mtu(version: int) -> int:
    """Return the MTU of the interface of the preferred default route."""
    main = (route for route in rtnetlink.routes(version) if route.is_main)
    default = next((route for route in main if not route.destination.prefixlen), None)
    links = map(rtnetlink.interface, default.interfaces if default is not None else ())
    return min((link.mtu for link in links if link is not None), default=DEFAULT_LINK.mtu)
