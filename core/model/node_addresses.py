"""The kinds of nodes' addresses, and whether two nodes can exchange the packets of networks."""

from functools import lru_cache
from hashlib import sha256
from ipaddress import IPv4Network, IPv6Address, ip_address, ip_network
from typing import NamedTuple

OVERLAY_ADDRESSES = IPv4Network("250.0.0.0/8")
"""The nodes' own addresses in an encrypted ingress network. The range is reserved, so the internet does not use it."""
_PRIVATE_IPV4 = ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "169.254.0.0/16", "127.0.0.0/8")
_PRIVATE = tuple(map(ip_network, (*_PRIVATE_IPV4, "fc00::/7", "fe80::/10", "::1/128")))


class AddressKind(NamedTuple):
    version: int
    is_loopback: bool

    def __str__(self) -> str:
        return "a loopback address" if self.is_loopback else f"an IPv{self.version} address"


@lru_cache(maxsize=10_000)
def kind_of(address: str) -> AddressKind | None:
    """Return None if the kernel cannot send a network's packets to `address`, as to a host name."""
    try:
        parsed = ip_address(address)
    except ValueError:
        return None
    has_zone = isinstance(parsed, IPv6Address) and parsed.scope_id is not None
    if parsed.is_unspecified or parsed.is_multicast or has_zone:
        return None
    return AddressKind(parsed.version, parsed.is_loopback)


def is_public(address: str) -> bool:
    """Return whether `address` is an IP address outside the private ranges. These include the one of VPNs."""
    return kind_of(address) is not None and not any(ip_address(address) in subnet for subnet in _PRIVATE)


@lru_cache(maxsize=10_000)
def overlay_address(node_id: str) -> str:
    """Return the node's address in OVERLAY_ADDRESSES. At this address, its relay is reached even behind a NAT."""
    number = int.from_bytes(sha256(node_id.encode()).digest())
    return str(OVERLAY_ADDRESSES[1 + number % (OVERLAY_ADDRESSES.num_addresses - 2)])


def can_send(own: str, other: str, is_encrypted: bool = False) -> bool:
    """Return whether the node with the address `own` can send a network's packets to the address `other`.

    A VXLAN device has one IP version, whereas the tunnel of encrypted networks has both. If `own` is unknown, only
    `other` is checked.
    """
    own_kind, other_kind = kind_of(own), kind_of(other)
    if other_kind is None:
        return False
    if own_kind is None:
        return True
    if own_kind.is_loopback != other_kind.is_loopback:
        return False
    return is_encrypted or own_kind.version == other_kind.version
