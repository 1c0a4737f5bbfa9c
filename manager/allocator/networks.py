"""The subnets and VXLAN identifiers of networks, and the addresses of services and tasks in these networks."""

from collections.abc import Iterable
from dataclasses import replace

from core.errors import FailedPrecondition
from core.model import Cluster, Network, NetworkAddress, Node
from manager.allocator.addresses import AddressPool
from manager.allocator.hosts import used_vnis
from manager.allocator.subnets import SubnetTable

FIRST_VNI = 7_370_000
"""Far from the ids that other programs choose: 1 in Flannel, 4096 in Calico, and those after it in Docker Swarm."""
LAST_VNI = (1 << 24) - 1


class NetworkTable:
    """The networks that have subnets, with the holder of each address.

    A holder is the id of a service, a task or an attached container.
    """

    def __init__(self) -> None:
        self._subnets = SubnetTable()
        self._pools: dict[str, AddressPool] = {}
        self._vnis: set[int] = set()
        self._next_vni = FIRST_VNI

    def restore_network(self, network: Network) -> None:
        """Record a network that has subnets. Callers must restore older networks first."""
        self._subnets.restore(network)
        self._add(network)

    def allocate_network(self, network: Network, cluster: Cluster, nodes: Iterable[Node]) -> Network:
        """Return the network with subnets and a VXLAN identifier.

        If a subnet is not available, the returned network has an `error` instead.
        """
        nodes = list(nodes)
        try:
            subnets = self._subnets.allocate(network, cluster, nodes)
        except FailedPrecondition as refusal:
            return replace(network, error=refusal.message)
        of_hosts = used_vnis(nodes)
        while self._next_vni in self._vnis or self._next_vni in of_hosts:
            self._next_vni = _after(self._next_vni)
        allocated = replace(network, vni=self._next_vni, subnets=subnets, error="")
        self._add(allocated)
        return allocated

    def remove_network(self, network: Network) -> None:
        if self._pools.pop(network.id, None) is not None:
            self._subnets.release(network.id)
            self._vnis.discard(network.vni)

    def is_used(self, network_id: str) -> bool:
        """Return whether an address of the network is in use."""
        return network_id in self._pools and self._pools[network_id].is_used

    def has_free(self, network_id: str) -> bool:
        """Return whether the network has a free address."""
        return network_id in self._pools and self._pools[network_id].has_free

    def restore(self, holder: str, addresses: Iterable[NetworkAddress], created_at: int) -> None:
        """Record the addresses of `holder`, which was created at `created_at`."""
        for item in addresses:
            if item.network_id in self._pools and ":" not in item.address:
                self._pools[item.network_id].restore(item.address, holder, created_at)

    def take(self, holder: str, network_ids: Iterable[str]) -> tuple[NetworkAddress, ...]:
        """Assign addresses in each network to `holder`, and return them. Each network must have a free address."""
        return tuple(
            NetworkAddress(network_id, address)
            for network_id in network_ids
            for address in self._pools[network_id].take(holder)
        )

    def reserve(self, network_id: str, address: str) -> None:
        """Assign the address only to holders that ask for it."""
        if network_id in self._pools:
            self._pools[network_id].reserve(address)

    def holder_of(self, network_id: str, address: str) -> str:
        return self._pools[network_id].holder_of(address) if network_id in self._pools else ""

    def claim(
        self, holder: str, network_id: str, address: str, may_be_auxiliary: bool = False
    ) -> tuple[NetworkAddress, ...]:
        """Give `holder` the address (without prefix length), or any free address if `address` is empty.

        Return the IPv4 address, and an IPv6 address if the network has IPv6. Raises FailedPrecondition if `address` is
        not free.
        """
        pool = self._pools.get(network_id)
        if pool is None:
            raise FailedPrecondition("the network has no subnet")
        if not address and not pool.has_free:
            raise FailedPrecondition("no address is free: remove containers or services that use this network")
        taken = pool.claim(holder, address, may_be_auxiliary) if address else pool.take(holder)
        return tuple(NetworkAddress(network_id, item) for item in taken)

    def release(self, holder: str, addresses: Iterable[NetworkAddress]) -> list[str]:
        """Release the addresses that belong to `holder`. Return the ids of their networks."""
        return [
            item.network_id
            for item in addresses
            if item.network_id in self._pools and self._pools[item.network_id].release(item.address, holder)
        ]

    def _add(self, network: Network) -> None:
        self._pools[network.id] = AddressPool(*network.subnets)
        self._vnis.add(network.vni)
        self._next_vni = _after(network.vni)


def _after(vni: int) -> int:
    return vni + 1 if FIRST_VNI <= vni < LAST_VNI else FIRST_VNI
