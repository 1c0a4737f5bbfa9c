"""The subnets of the cluster's networks, and the selection of free subnets."""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Sequence
from dataclasses import replace
from hashlib import sha256
from ipaddress import IPv4Network, IPv6Network, collapse_addresses, ip_network
from itertools import count
from typing import NamedTuple

from core.errors import FailedPrecondition
from core.model import Cluster, Network, Node, Subnet
from manager.allocator.hosts import avoided_by

DEFAULT_POOLS = ("10.0.0.0/8",)
DEFAULT_SUBNET_SIZE = 24
INGRESS_SUBNET_SIZE = 16
"""The prefix length of the ingress network's subnet in a cluster with the default address pool. The last free subnet
of this size is used, usually 10.255.0.0/16."""
_UNIQUE_LOCAL = 0xFD
"""The first byte of IPv6 addresses that everybody may use without registration."""


class _Range(NamedTuple):
    """A range of addresses as numbers. IPv6 subnets have larger numbers than all IPv4 addresses."""

    first: int
    last: int
    owner: str = ""
    """The name of the network that has the range."""


class SubnetTable:
    """The subnets of all networks. They never overlap. A network has an IPv4 subnet, and can have an IPv6 subnet."""

    def __init__(self) -> None:
        self._ranges: list[_Range] = []
        """All ranges in order."""
        self._by_network: dict[str, list[_Range]] = {}
        self._next = 0
        """The address after the subnet that was chosen most recently. The search for a free subnet begins there, so
        that released subnets are reused last."""

    def restore(self, network: Network) -> None:
        """Record subnets that were allocated earlier. Restore the networks in the order of their creation."""
        subnet = IPv4Network(network.subnets[0].subnet)
        self._hold(network, network.subnets)
        if not network.spec.ingress and not _requested(network, 4).subnet:
            self._next = int(subnet.broadcast_address) + 1

    def release(self, network_id: str) -> None:
        for held in self._by_network.pop(network_id):
            del self._ranges[bisect_left(self._ranges, held)]

    def allocate(self, network: Network, cluster: Cluster, nodes: Iterable[Node]) -> tuple[Subnet, ...]:
        """Return the network's subnets, the IPv4 subnet first. Choose a free subnet where the spec has none.

        A chosen IPv4 subnet avoids the addresses that the hosts of `nodes` use (see `avoided_by`).

        Raises FailedPrecondition if a subnet is not available.
        """
        for subnet in network.spec.subnets:
            if subnet.subnet:
                self._check_free(ip_network(subnet.subnet))
        ipv4, ipv6 = _requested(network, 4), _requested(network, 6)
        chosen = [_complete(ipv4, ipv4.subnet or self._pick(network, cluster, nodes))]
        if network.spec.ipv6:
            chosen.append(_complete(ipv6, ipv6.subnet or self._pick_ipv6(network.id)))
        self._hold(network, chosen)
        return tuple(chosen)

    def _check_free(self, subnet: IPv4Network | IPv6Network) -> None:
        taken = _overlapping(self._ranges, _range_of(subnet))
        if taken is not None:
            raise FailedPrecondition(
                f"subnet {subnet} overlaps with the subnet of network {taken.owner}: "
                "choose another subnet, or remove that network"
            )

    def _pick(self, network: Network, cluster: Cluster, nodes: Iterable[Node]) -> str:
        for avoided in avoided_by(nodes):
            if found := self._next_free(network, cluster, [_range_of(item) for item in collapse_addresses(avoided)]):
                return found
        raise FailedPrecondition(
            f"no free subnet is left in the cluster's address pools ({', '.join(_pools(cluster))}): networks and the "
            "nodes' hosts use all subnets. Remove unused networks, or choose a subnet for the network with --subnet"
        )

    def _next_free(self, network: Network, cluster: Cluster, avoided: Sequence[_Range]) -> str:
        """Return the next free IPv4 subnet of the cluster's address pools; empty if there is none."""
        if network.spec.ingress and _pools(cluster) == DEFAULT_POOLS:
            for large in reversed([*IPv4Network(DEFAULT_POOLS[0]).subnets(new_prefix=INGRESS_SUBNET_SIZE)]):
                found = self._find(large, INGRESS_SUBNET_SIZE, 0, avoided)
                if found is not None:
                    return str(found)
        size = cluster.subnet_size or DEFAULT_SUBNET_SIZE
        for begin in (self._next, 0):
            for pool in map(IPv4Network, _pools(cluster)):
                found = self._find(pool, max(size, pool.prefixlen), begin, avoided)
                if found is not None:
                    self._next = int(found.broadcast_address) + 1
                    return str(found)
        return ""

    def _pick_ipv6(self, network_id: str) -> str:
        """Return a free unique-local /64, computed from the network's id, so that two clusters have different
        subnets."""
        for attempt in count():
            digest = sha256(f"{network_id} {attempt}".encode()).digest()
            found = IPv6Network((bytes((_UNIQUE_LOCAL, *digest[:7], *bytes(8))), 64))
            if _overlapping(self._ranges, _range_of(found)) is None:
                break
        return str(found)

    def _find(self, pool: IPv4Network, size: int, begin: int, avoided: Sequence[_Range]) -> IPv4Network | None:
        """Return the pool's first free subnet from address `begin` on, with the prefix length `size`."""
        start, end, _ = _range_of(pool)
        width = 1 << (pool.max_prefixlen - size)
        begin = max(start, begin)
        while True:
            first = start - (start - begin) // width * width  # `begin`, rounded up to the next subnet
            wanted = _Range(first, first + width - 1)
            if wanted.last > end:
                return None
            taken = _overlapping(self._ranges, wanted) or _overlapping(avoided, wanted)
            if taken is None:
                return IPv4Network((first, size))
            begin = taken.last + 1

    def _hold(self, network: Network, subnets: Iterable[Subnet]) -> None:
        held = [_range_of(ip_network(subnet.subnet), network.spec.name) for subnet in subnets]
        self._by_network[network.id] = held
        for item in held:
            insort(self._ranges, item)


def _pools(cluster: Cluster) -> tuple[str, ...]:
    return cluster.address_pools or DEFAULT_POOLS


def _requested(network: Network, version: int) -> Subnet:
    """Return the spec's subnet for this IP version, or an empty Subnet, which stands for an automatic subnet."""
    return next((item for item in network.spec.subnets if (":" in item.subnet) == (version == 6)), Subnet())


def _complete(requested: Subnet, subnet: str) -> Subnet:
    return replace(requested, subnet=subnet, gateway=requested.gateway or str(ip_network(subnet)[1]))


def _overlapping(ranges: Sequence[_Range], wanted: _Range) -> _Range | None:
    """Return one of the sorted and disjoint `ranges` that overlaps with `wanted`, or None."""
    position = bisect_right(ranges, (wanted.last + 1,))
    found = ranges[position - 1] if position else None
    return found if found is not None and found.last >= wanted.first else None


def _range_of(subnet: IPv4Network | IPv6Network, owner: str = "") -> _Range:
    return _Range(int(subnet.network_address), int(subnet.broadcast_address), owner)
