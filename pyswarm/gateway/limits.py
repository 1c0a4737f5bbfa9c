"""Limits what one client address can use."""

from collections import deque
from ipaddress import IPv6Address, ip_address, ip_network

MOST_CONNECTIONS = 2_000
MOST_PER_ADDRESS = 200
MOST_FAILURES = 30
"""Failed logins of one address in FAILURE_SECONDS."""
FAILURE_SECONDS = 60.0
_MOST_REMEMBERED = 10_000


def address_of(peer: str) -> str:
    """Return a client's address without a zone. An IPv4-mapped address becomes plain IPv4."""
    address = ip_address(peer.partition("%")[0])
    if isinstance(address, IPv6Address) and address.ipv4_mapped is not None:
        return str(address.ipv4_mapped)
    return str(address)


def source_of(address: str) -> str:
    """Return what counts as one address. A client with IPv6 has a whole /64."""
    return str(ip_network((address, 64), strict=False)) if ":" in address else address


class Failures:
    """The recent failed logins. `now` is in seconds."""

    def __init__(self) -> None:
        self._times: dict[str, deque[float]] = {}

    def add(self, address: str, now: float) -> None:
        source = source_of(address)
        # Inserting the source again keeps the dictionary in the order of the last failures.
        times = self._times.pop(source, None) or deque(maxlen=MOST_FAILURES)
        times.append(now)
        self._times[source] = times
        if len(self._times) > _MOST_REMEMBERED:
            oldest = next(iter(self._times))
            del self._times[oldest]

    def blocks(self, address: str, now: float) -> bool:
        times = self._times.get(source_of(address))
        return times is not None and len(times) == MOST_FAILURES and now - times[0] < FAILURE_SECONDS
