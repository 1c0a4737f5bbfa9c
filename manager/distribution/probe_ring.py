"""Chooses the nodes that probe each other's UDP port for VXLAN (see worker/network/data_path.py)."""

from bisect import bisect_left, insort

from core.model import NetworkPeer, Node
from core.model.network import PROBES
from manager.distribution.network_entries import reach_of

_REACH = 2
"""A node's partners are so many nodes before it and after it in the ring."""


class ProbeRing:
    """The nodes that send probes and are not down, ordered by id.

    Each node has at most four partners, and is their partner too. With up to five nodes, these are all pairs.
    """

    def __init__(self) -> None:
        self._order: list[str] = []
        self._peers: dict[str, NetworkPeer] = {}

    def update(self, node: Node, is_deleted: bool) -> set[str]:
        """Record the node. Return the ids of the nodes whose partners may have changed."""
        addr, is_down, hostname = reach_of(node)
        sends = node.description is not None and PROBES in node.description.network_features
        peer = NetworkPeer(f"{node.id}-probes", node_id=node.id, node_addr=addr, probed_host=hostname or node.id)
        wanted = peer if sends and addr and not (is_down or is_deleted) else None
        if wanted == self._peers.get(node.id):
            return set()
        before = self.partners(node.id)
        if self._peers.pop(node.id, None) is not None:
            self._order.remove(node.id)
        if wanted is not None:
            self._peers[node.id] = wanted
            insort(self._order, node.id)
        return {node.id, *(partner.node_id for partner in (*before, *self.partners(node.id)))}

    def partners(self, node_id: str) -> tuple[NetworkPeer, ...]:
        if node_id not in self._peers:
            return ()
        index = bisect_left(self._order, node_id)
        near = {self._order[(index + step) % len(self._order)] for step in range(-_REACH, _REACH + 1)}
        return tuple(self._peers[key] for key in sorted(near - {node_id}))
