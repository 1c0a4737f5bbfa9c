"""Decides when a node may switch to its next WireGuard key. `core.model.tunnels` lists the steps."""

from collections.abc import Iterable
from functools import cache
from math import inf

from core.model import Node, NodeState
from manager.networks.network_state import NetworkTable
from manager.state.store import Event, EventKind, View

SWITCH_LIMIT = 10_000_000_000
"""The maximum time (ns) that other nodes wait for a node's switch."""


class KeyRotations:
    """Only one node switches at a time. Two peers that switch together would each send to the other's old key.

    A rotation is not urgent, so it waits for slow peers without a limit. It does not wait for peers that are down.
    """

    def __init__(self, view: View, table: NetworkTable, now: int) -> None:
        self._view = view
        self._table = table
        self._acked: dict[str, int] = {}
        """Maps node ids to the version of the node's last acknowledgement."""
        self._waiting: dict[str, tuple[bytes, int]] = {}
        """Maps node ids to the node's next key, and to the version with which its peers receive this key."""
        self._switching: dict[str, int] = {}
        """Maps node ids to the time (ns) until which other nodes wait for the node's switch."""
        self.observe([Event(EventKind.CREATE, node) for node in view.nodes()], now)

    @property
    def is_active(self) -> bool:
        """Whether a node waits for the permission to switch."""
        return bool(self._waiting)

    def observe(self, events: Iterable[Event], now: int) -> None:
        """Apply the events of a log entry, which the table has already observed."""
        for event in events:
            if not isinstance(node := event.object, Node):
                continue
            if event.kind is EventKind.DELETE:
                self._acked.pop(node.id, None)
            tunnel, version = node.tunnel, self._table.tunnel_versions.get(node.id)
            if tunnel is None or version is None or not tunnel.next_key or node.status.state is NodeState.DOWN:
                self._waiting.pop(node.id, None)
                self._switching.pop(node.id, None)
            elif tunnel.may_switch:
                self._waiting.pop(node.id, None)
                self._switching.setdefault(node.id, now + SWITCH_LIMIT)
            elif self._waiting.get(node.id) != (tunnel.next_key, version):
                self._waiting[node.id] = tunnel.next_key, version
                self._switching.pop(node.id, None)

    def acked(self, node_id: str, version: int) -> None:
        self._acked[node_id] = version

    def is_switching(self, now: int) -> bool:
        """Return whether other nodes have to wait for a node's switch."""
        return any(now < until for until in self._switching.values())

    def next_switch(self, now: int) -> tuple[str, bytes] | None:
        """Return the id and the next key of a node that may switch now. The caller stores this permission."""
        if self.is_switching(now):
            return None

        @cache  # many nodes of a network wait at the same time
        def confirmed(network_id: str, is_user: bool) -> float:
            peers = filter(self._is_alive, self._table.tunnel_peers(network_id, is_user))
            return min((self._acked.get(peer, -1) for peer in peers), default=inf)

        for node_id, (key, version) in self._waiting.items():
            networks = self._table.tunnel_networks_of(node_id)
            partners = (peer for network_id in networks for peer in self._table.partners_of(node_id, network_id))
            if any(peer.tunnel and self._acked.get(peer.node_id, -1) < version for peer in partners):
                continue
            # A node sees the permission only in an encrypted network, so without one it waits.
            if networks and all(confirmed(*item) >= version for item in networks.items()):
                self._switching[node_id] = now + SWITCH_LIMIT
                return node_id, key
        return None

    def _is_alive(self, node_id: str) -> bool:
        node = self._view.node(node_id)
        return node is not None and node.status.state is not NodeState.DOWN
