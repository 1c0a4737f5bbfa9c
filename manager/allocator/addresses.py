"""The addresses of one network, and their holders."""

from collections import OrderedDict
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network

from core.errors import FailedPrecondition
from core.model import Subnet


class AddressPool:
    """Assigns addresses such as 10.0.1.5/24 to holders: the ids of services, tasks and attached containers.

    Released addresses are reused last. No method may become slower in a larger subnet.

    With IPv6, each IPv4 address has an IPv6 address with the same position in its subnet, such as fd00:1::5 for
    10.0.1.5. Both have the same holder.
    """

    def __init__(self, subnet: Subnet, ipv6: Subnet | None = None) -> None:
        whole = self._subnet = IPv4Network(subnet.subnet)
        part = IPv4Network(subnet.ip_range or subnet.subnet)
        self._prefix_length = whole.prefixlen
        self._first, self._last = int(part.network_address), int(part.broadcast_address)
        unusable = {int(IPv4Address(subnet.gateway)), int(whole.network_address), int(whole.broadcast_address)}
        auxiliary = {int(IPv4Address(text)) for text in subnet.reserved.values()}
        self._ipv6_prefix_length = 0
        """0 if there is no IPv6 subnet."""
        self._ipv6_offset = 0
        """The difference between an IPv6 address and its IPv4 address, as numbers."""
        if ipv6 is not None:
            self._ipv6_prefix_length = IPv6Network(ipv6.subnet).prefixlen
            begin = int(IPv6Network(ipv6.ip_range or ipv6.subnet).network_address)
            self._ipv6_offset = begin - int(whole.network_address)
            for text in (ipv6.gateway, *ipv6.reserved.values()):
                unusable.add(int(IPv6Address(text)) - self._ipv6_offset)
        self._unusable, self._auxiliary = unusable, auxiliary
        self._reserved = {number for number in unusable | auxiliary if self._first <= number <= self._last}
        """The addresses in the subnet's `ip_range` that `take` does not return."""
        self._holders: dict[str, str] = {}
        self._outside: set[str] = set()
        """The held addresses that are reserved, or outside the subnet's `ip_range`."""
        self._released: OrderedDict[str, None] = OrderedDict()
        """Free addresses in the order of their release."""
        self._newest = (0, "")
        """The creation time and address of the newest restored holder; empty after the first `take`."""
        self._next = self._first
        self._unvisited = self._last - self._first + 1
        """The number of steps until `_next` has passed the whole range."""

    @property
    def has_free(self) -> bool:
        return self._last - self._first + 1 > len(self._reserved) + len(self._holders) - len(self._outside)

    @property
    def is_used(self) -> bool:
        return bool(self._holders)

    def restore(self, address: str, holder: str, created_at: int) -> None:
        """Call this only before the first `take`."""
        self._hold(address, holder)
        if created_at >= self._newest[0]:
            self._newest = (created_at, address)

    def take(self, holder: str) -> tuple[str, ...]:
        """Return a free address, and its IPv6 address if there is one. `has_free` must be true."""
        address = self._take_unvisited() or self._released.popitem(last=False)[0]
        self._holders[address] = holder
        return self._with_ipv6(address)

    def reserve(self, wanted: str) -> None:
        """Keep `take` from returning the address, for as long as this pool exists."""
        number, address = int(IPv4Address(wanted)), f"{wanted}/{self._prefix_length}"
        if self._first <= number <= self._last:
            self._reserved.add(number)
            self._released.pop(address, None)
            if address in self._holders:
                self._outside.add(address)

    def holder_of(self, wanted: str) -> str:
        """Return the holder of an address without prefix length; empty if there is none."""
        return self._holders.get(f"{wanted}/{self._prefix_length}", "")

    def claim(self, holder: str, wanted: str, may_be_auxiliary: bool = False) -> tuple[str, ...]:
        """Return the address `wanted` with its prefix length, and its IPv6 address if there is one.

        Raises FailedPrecondition if the address is not free, or not in the subnet.
        """
        try:
            number = int(IPv4Address(wanted))
        except ValueError:
            raise FailedPrecondition(f"{wanted} is not an IPv4 address") from None
        is_refused = number in self._unusable or (number in self._auxiliary and not may_be_auxiliary)
        if IPv4Address(number) not in self._subnet or is_refused:
            raise FailedPrecondition(f"{wanted} is not an address for containers in the subnet {self._subnet}")
        address = f"{IPv4Address(number)}/{self._prefix_length}"
        if self._holders.get(address, holder) != holder:
            raise FailedPrecondition(f"Address already in use: {wanted}")
        self._released.pop(address, None)
        self._hold(address, holder)
        return self._with_ipv6(address)

    def release(self, address: str, holder: str) -> bool:
        """Release the address and its IPv6 address. Return false if `holder` does not have them."""
        if self._holders.get(address) != holder:
            return False
        del self._holders[address]
        if address in self._outside:
            self._outside.discard(address)
        else:
            self._released[address] = None
        return True

    def _with_ipv6(self, address: str) -> tuple[str, ...]:
        if not self._ipv6_prefix_length:
            return (address,)
        number = int(IPv4Address(address.partition("/")[0])) + self._ipv6_offset
        return address, f"{IPv6Address(number)}/{self._ipv6_prefix_length}"

    def _hold(self, address: str, holder: str) -> None:
        self._holders[address] = holder
        number = int(IPv4Address(address.partition("/")[0]))
        if not self._first <= number <= self._last or number in self._reserved:
            self._outside.add(address)

    def _take_unvisited(self) -> str | None:
        """Return the next free address that has had no holder since this pool was created."""
        if self._newest[1]:
            # Addresses are assigned in ascending order, so continue after the newest holder's address.
            self._next = self._after(int(IPv4Address(self._newest[1].partition("/")[0])))
            self._newest = (0, "")
        while self._unvisited:
            number = self._next
            self._next = self._after(number)
            self._unvisited -= 1
            if number not in self._reserved:
                address = f"{IPv4Address(number)}/{self._prefix_length}"
                if address not in self._holders and address not in self._released:
                    return address
        return None

    def _after(self, number: int) -> int:
        return number + 1 if self._first <= number < self._last else self._first
