"""Limits the rate of requests from each source: an IPv4 address or an IPv6 /64 network."""

from collections import OrderedDict
from urllib.parse import unquote

from core.client_addresses import source_of_address
from core.clock import SECOND


class RateLimit:
    """A token bucket for each source: allows `burst` requests at once, and then `rate` requests per second.

    At most `sources` buckets are stored. The least recently used one is dropped first.
    """

    def __init__(self, rate: float, burst: int, sources: int = 4096) -> None:
        self._rate = rate
        self._burst = float(burst)
        self._sources = sources
        self._buckets: OrderedDict[str, tuple[float, int]] = OrderedDict()

    def allows(self, source: str, now: int) -> bool:
        """Count a request from `source` at the time `now` (ns), and return whether it is within the limit."""
        left, since = self._buckets.pop(source, (self._burst, now))
        left = min(self._burst, left + max(0, now - since) / SECOND * self._rate)
        allowed = left >= 1
        self._buckets[source] = (left - 1 if allowed else left, now)
        if len(self._buckets) > self._sources:
            self._buckets.popitem(last=False)
        return allowed


def source_of(peer: str) -> str:
    """Return the source of a gRPC peer such as `ipv4:192.0.2.1:40000` or `ipv6:%5B2001:db8::1%5D:40000`."""
    return source_of_address(unquote(peer).partition(":")[2].rpartition(":")[0].strip("[]")) or peer
