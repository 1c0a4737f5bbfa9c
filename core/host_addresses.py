"""The host address of a published port: the address of the nodes on which the port answers.

An empty address means all addresses. As in Docker, `0.0.0.0` means all IPv4 addresses, and `::` all IPv6 addresses.
"""

from collections.abc import Hashable, Iterator
from ipaddress import IPv6Address, ip_address

from core.errors import InvalidArgument

ANY_IPV4, ANY_IPV6 = "0.0.0.0", "::"  # noqa: S104
LOOPBACK = "127.0.0.1"
_BROADCAST = "255.255.255.255"

_Binding = tuple[Hashable, int, str]
"""A protocol, a published port and a host address."""


def parse_host_address(text: str) -> str:
    """Return the address in its shortest form, without brackets. Raises InvalidArgument."""
    if not text:
        return ""
    try:
        address = ip_address(text[1:-1] if text[0] + text[-1] == "[]" else text)
    except ValueError:
        raise InvalidArgument(f"invalid host address {text!r}: write an IP address like 127.0.0.1 or [::1]") from None
    if isinstance(address, IPv6Address):
        if address.scope_id or address.is_link_local:
            raise InvalidArgument(
                f"host address {text!r} is valid on one interface only: use an address that is not link-local"
            )
        address = address.ipv4_mapped or address
    if address.is_multicast or str(address) == _BROADCAST:
        raise InvalidArgument(f"host address {text!r} is a multicast or broadcast address: use an address of a node")
    return str(address)


def is_ip_address(text: str) -> bool:
    try:
        ip_address(text)
    except ValueError:
        return False
    return True


def is_loopback(address: str) -> bool:
    return address == "::1" or address.startswith("127.")


def is_wildcard(address: str) -> bool:
    return address in ("", ANY_IPV4, ANY_IPV6)


def covers(wider: str, narrower: str) -> bool:
    """Return whether a port on `wider` answers on all addresses on which a port on `narrower` answers."""
    return wider in ("", narrower) or (bool(narrower) and wider == (ANY_IPV6 if ":" in narrower else ANY_IPV4))


def overlap(one: str, other: str) -> bool:
    return covers(one, other) or covers(other, one)


def with_address(address: str, port: int | str, wildcard: str = "") -> str:
    """Return a text like `127.0.0.1:80` or `[::1]:80`. For an empty address, return `wildcard` and the port."""
    if not address:
        return f"{wildcard}{port}"
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


class PortHolders[T]:
    """Finds the holders of a published port. Ports conflict only if their host addresses overlap."""

    __slots__ = ("_held",)

    def __init__(self) -> None:
        self._held: dict[tuple[Hashable, int], list[tuple[str, T]]] = {}

    def add(self, binding: _Binding, holder: T) -> None:
        self._held.setdefault(binding[:2], []).append((binding[2], holder))

    def remove(self, binding: _Binding, holder: T) -> None:
        """Undo one call of `add`."""
        held = self._held[binding[:2]]
        held.remove((binding[2], holder))
        if not held:
            del self._held[binding[:2]]

    def of(self, binding: _Binding) -> Iterator[T]:
        """Yield the holders of all ports that conflict with `binding`."""
        return (holder for address, holder in self._held.get(binding[:2], ()) if overlap(address, binding[2]))

    def is_free(self, binding: _Binding) -> bool:
        return not any(True for _ in self.of(binding))
