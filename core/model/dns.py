"""Names of services and tasks, which a node's containers look up by DNS."""

from dataclasses import dataclass
from typing import Protocol

from core.model.network import NetworkError

RESOLVER = "127.0.0.11"
"""The address of Docker's DNS server in a container. Many configurations name it."""
SEARCH_DOMAIN = "pyswarm.internal"
"""Each name of a container's networks also resolves in this domain."""


@dataclass(frozen=True, slots=True)
class DNSZone:
    """The names of a network, or names that only some containers see."""

    id: str = ""
    """For the names of a network, the network's id."""
    gateway: str = ""
    """The network's containers send their DNS queries to this address. Empty if the zone is not a network's."""
    records: frozendict[str, tuple[str, ...]] = frozendict()
    """Maps names in lower case to addresses. Queries for a name without addresses get an empty response.

    The value for a reverse lookup, such as of `3.1.0.10.in-addr.arpa`, is one name that ends with a dot.
    """


@dataclass(frozen=True, slots=True)
class DNSClient:
    """A container on this node whose DNS queries are answered."""

    address: str = ""
    zone_ids: tuple[str, ...] = ()
    """The first of these zones that has a name gives the response. Zones that do not exist are skipped."""
    nameservers: tuple[str, ...] | None = None
    """The DNS servers for all other names; None for the host's servers. If empty, no query is forwarded."""


class DNSService(Protocol):
    async def apply(self, zones: tuple[DNSZone, ...], clients: tuple[DNSClient, ...]) -> tuple[NetworkError, ...]:
        """Replace all zones and clients, and wait until queries get the new responses.

        Return an error for each network whose DNS server cannot start.
        """
        ...
