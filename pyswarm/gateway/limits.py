"""Limits what one client address can use."""

from collections import deque
from ipaddress import ip_address, ip_network

MOST_CONNECTIONS = 2_000
MOST_PER_ADDRESS = 200
MOST_FAILURES = 30
"""Failed logins of one address in FAILURE_SECONDS."""
FAILURE_SECONDS = 60.0
_MOST_REMEMBERED = 10_000


def address_of(peer: str) -> str:
    """Return a client's address without a zone, and that of IPv4 in its usual form."""
    address = ip_address(peer.partition("%")[0])
    return str(getattr(address, "ipv4_mapped", None) or address)


def source_of(address: str) -> str:
    """Return what counts as one address. A client with IPv6 has a whole /64."""
    return str(ip_network((address, 64), strict=False)) if ":" in address else address


class Failures:
    """The recent failed logins. `now` is in seconds."""

    def __init__(self) -> None:
        self._times: dict[str, deque[float]] = {}

    def add(self, address: str, now: float) -> None:
        times = self._times.pop(source_of(address), None) or deque(maxlen=MOST_FAILURES)
        times.append(now)
        self._times[source_of(address)] = times
        if len(self._times) > _MOST_REMEMBERED:
            del self._times[next(iter(self._times))]

    def blocks(self, address: str, now: float) -> bool:
        times = self._times.get(source_of(address))
        return times is not None and len(times) == MOST_FAILURES and now - times[0] < FAILURE_SECONDS
