"""Begins a conversion that is due, and moves it to its next stage when the nodes have applied the present one.

Only the stage is stored. A new leader sends each node its networks again, and so gets new acknowledgements.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from core.clock import SECOND
from core.model import Cluster, NetworkAck, Node
from core.model.tunnels import Conversion, ConversionStage
from manager.dispatcher.feed import Term, Timer
from manager.networks.conversion import IS_DOWN, advance, decline, declining_nodes, describe_faults, obstacles
from manager.networks.encryption_problems import failed_handshakes
from manager.networks.network_state import NetworkTable
from manager.rules.nodes import hostname_of, is_lost, is_silent
from manager.state.store import Transaction

PERIOD = 0.5
"""Seconds between two looks at the acknowledgements."""
BLOCKED_PERIOD = 5.0
"""The same while a node blocks the conversion, which can last for days."""
SLOW = 10 * SECOND
"""After this time (ns) in a stage, the nodes for which it waits are named. One that is down is named at once."""
CHECK_LIMIT = 45 * SECOND
"""After this time (ns), in which WireGuard repeats a handshake eight times, the check gets an error. It goes on."""
_MOST_NAMED = 10

_Change = Callable[[Transaction, Cluster], None]


class ConversionWatch:
    def __init__(self, term: Term, table: NetworkTable) -> None:
        self._term = term
        self._store = term.store
        self._table = table
        self._acks: dict[str, NetworkAck] = {}
        """The last one of each node with a session."""
        self._progress = Conversion()
        self._since = 0
        """When (ns) this leader has first seen the stage, or a user has begun the check anew."""
        self._timer: Timer | None = None

    def follow(self) -> None:
        """Notice a new stage. Call this after each change of the store."""
        cluster, before = self._store.cluster, self._progress
        if cluster is None:
            return
        self._progress = cluster.conversion or Conversion()
        if self._progress.stage is not before.stage or (before.error and not self._progress.error):
            self._since = self._term.clock.now()
        if _has_work(cluster) and self._timer is None:
            self._timer = self._term.call_later(BLOCKED_PERIOD if self._progress.error else PERIOD, self._check)

    def acked(self, node_id: str, ack: NetworkAck) -> None:
        self._acks[node_id] = ack

    def node_left(self, node_id: str) -> None:
        self._acks.pop(node_id, None)

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _check(self) -> None:
        self._timer = None
        cluster = self._store.cluster
        if cluster is None or not _has_work(cluster):
            return
        if change := self._next_change(cluster):
            self._term.submit(partial(_unless_outdated, cluster, change))
        self.follow()

    def _next_change(self, cluster: Cluster) -> _Change | None:
        progress = cluster.conversion or Conversion()
        is_due = cluster.spec.encrypt_networks is None
        if is_due and declining_nodes(self._store):
            return decline
        # Only a user's command begins a check while a node is down, and only that check may end without the node.
        needs_lost_nodes = progress.stage is ConversionStage.NONE or bool(progress.error)
        if is_due and (found := obstacles(self._store, needs_lost_nodes)):
            return _storing(cluster, Conversion(error=found))
        if progress.stage is ConversionStage.NONE:
            return _storing(cluster, Conversion(ConversionStage.CHECKING))

        nodes = sorted((node for node in self._store.nodes() if not is_lost(node)), key=hostname_of)
        awaited = [node for node in nodes if not self._is_done(node)]
        waited = self._term.clock.now() - self._since
        if not awaited:
            return advance
        if progress.stage is ConversionStage.CHECKING and waited > CHECK_LIMIT:
            return _storing(cluster, Conversion(progress.stage, error=self._reasons(awaited)))
        if progress.error:
            return None
        # The other nodes may only wait for their handshakes with one that is down.
        named = list(filter(is_silent, awaited)) or (awaited if waited > SLOW else [])
        return _storing(cluster, Conversion(progress.stage, tuple(map(hostname_of, named[:_MOST_NAMED]))))

    def _is_done(self, node: Node) -> bool:
        return not self._own_fault(node) and not self._unconnected(node)

    def _own_fault(self, node: Node) -> str:
        """Return why the node has not applied the stage; empty if it has."""
        networks = self._table.tunnel_networks_of(node.id)
        if not networks:
            return ""
        ack = self._acks.get(node.id)
        if ack is None or ack.version < self._table.settings_version(node.id):
            return IS_DOWN if is_silent(node) else "it has not confirmed the change: see `journalctl -u pyswarm` there"
        if errors := [error.message for error in ack.errors if error.network_id in networks]:
            return errors[0]
        return ack.tunnel.error if ack.tunnel is not None else "it has no key: see `journalctl -u pyswarm` there"

    def _unconnected(self, node: Node) -> list[Node]:
        ack = self._acks.get(node.id)
        peers = map(self._store.node, ack.tunnel.unconnected if ack is not None and ack.tunnel is not None else ())
        return [peer for peer in peers if peer is not None and not is_lost(peer)]

    def _suspects(self, node: Node) -> list[Node]:
        """Return the node's unconnected peers, without those that have fewer failures than the node itself."""
        peers = self._unconnected(node)
        return [peer for peer in peers if node.nat_address or len(self._unconnected(peer)) >= len(peers)]

    def _reasons(self, awaited: list[Node]) -> str:
        """Describe the nodes' own faults, or else their failed handshakes, which such a fault would explain."""
        own_faults = describe_faults(awaited, self._own_fault)
        return own_faults or describe_faults(awaited, lambda node: failed_handshakes(node, self._suspects(node)))


def _has_work(cluster: Cluster) -> bool:
    return cluster.spec.encrypt_networks is None or cluster.conversion is not None


def _storing(cluster: Cluster, progress: Conversion) -> _Change | None:
    """Return the change that stores `progress`; None if the cluster has it already."""
    if progress == cluster.conversion:
        return None
    return lambda tx, stored: tx.update(replace(stored, conversion=progress))


def _unless_outdated(seen: Cluster, change: _Change, tx: Transaction) -> None:
    if tx.cluster is not None and tx.cluster.meta.version == seen.meta.version:
        change(tx, tx.cluster)
