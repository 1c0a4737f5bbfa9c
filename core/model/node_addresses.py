"""Decides whether two nodes can exchange the packets of networks, by their data path addresses."""

from functools import lru_cache
from ipaddress import IPv6Address, ip_address
from typing import NamedTuple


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
