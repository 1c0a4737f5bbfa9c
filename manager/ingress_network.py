"""The network over which the nodes forward connections to published ports."""

from hashlib import sha256

from core.ids import ID_LENGTH, base36
from core.model import Network, NetworkSpec
from manager.store import Transaction

NETWORKS_SINCE = 3
"""The first feature level (core.levels) with networks."""


def create_ingress_network(tx: Transaction, network_id: str) -> None:
    """Create the cluster's ingress network. The allocator then assigns its subnet."""
    tx.create(Network(id=network_id, spec=NetworkSpec(name="ingress", ingress=True)))


def successor_of(network: Network) -> Network:
    """Return a network with the same spec and without subnets. Its id is derived from the old one."""
    return Network(id=base36(int.from_bytes(sha256(network.id.encode()).digest()[:16]), ID_LENGTH), spec=network.spec)
