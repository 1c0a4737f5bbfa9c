"""The networks of the simulated cluster: the leader's updates, and each node's copy."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from core.clock import MILLISECOND, SECOND
from core.codec import load
from core.model import NetworkAck, NetworkPeer, NetworkSettings, NetworkUpdate, NodeState
from core.model.tunnels import TunnelReport
from manager.networks.network_feed import NetworkFeed
from tests.support.cluster_sim.tunnels import NodeKeys, allow_switch, store_report
from tests.support.fakes.feeds import term_without_writes
from worker.network.state import KnownNetwork
from worker.network.tunnel.plan import nodes_to_check
lazy from tests.support.cluster_sim.world import World

SLOW_UPDATES = 0.05
"""The share of slow updates. A node takes several seconds to apply a slow update."""
WRITE_TIME = 300 * MILLISECOND
"""The time (ns) from an acknowledgement until its keys are stored."""


class _Timer:
    def __init__(self, act: Callable[[], None]) -> None:
        self._act: Callable[[], None] | None = act

    def __call__(self) -> None:
        if self._act is not None:
            self._act()

    def cancel(self) -> None:
        self._act = None


class SimClock:
    """The leader's steady clock, for the product's code."""

    def __init__(self, world: World) -> None:
        self._world = world

    def now(self) -> int:
        return self._world.steady_time()

    def call_later(self, seconds: float, act: Callable[[], None]) -> _Timer:
        timer = _Timer(act)
        self._world.after(round(seconds * SECOND), timer)
        return timer


def lead(world: World) -> NetworkFeed:
    """Return a new leader's `NetworkFeed`, built from the store alone."""
    clock = SimClock(world)
    store = world.cluster.store
    term = term_without_writes(store, clock, clock.call_later, world.sessions, world.task_released, world.cluster.write)
    feed = NetworkFeed(term)
    feed.allow_switch = partial(allow_switch, world)
    feed.begin([node.id for node in store.nodes() if node.status.state is not NodeState.DOWN])
    return feed


class HeldNetworks:
    """The networks on one node. They stay as they are while the node is disconnected."""

    def __init__(self, world: World, node_id: str, on_applied: Callable[[], None]) -> None:
        self._on_applied = on_applied
        self.peers: dict[str, dict[str, NetworkPeer]] = {}
        """The peers that the node has received, by network id and task id."""
        self.keys = NodeKeys(world, node_id)
        self._settings: dict[str, NetworkSettings] = {}
        self._world = world
        self._node_id = node_id
        self._session = 0
        self._parts: list[NetworkUpdate] = []
        self._busy_until = 0
        self._acknowledged_at = 0

    @property
    def known(self) -> dict[str, KnownNetwork]:
        return {key: KnownNetwork(key, self._settings[key], peers) for key, peers in self.peers.items()}

    def new_session(self) -> None:
        self._session += 1
        self._parts = []

    def receive(self, message: bytes) -> None:
        """Apply the serialized update after all earlier updates, then acknowledge it."""
        rng = self._world.rng
        slow = rng.random() < SLOW_UPDATES and not self._world.failures_ended
        time = rng.randrange(1, 5) * SECOND if slow else rng.randrange(1, 100) * MILLISECOND
        self._busy_until = max(self._busy_until, self._world.now) + time
        update = load(NetworkUpdate, message)
        self._world.after(self._busy_until - self._world.now, partial(self._apply, self._session, update))

    def _apply(self, session: int, update: NetworkUpdate) -> None:
        if session != self._session:
            return
        if update.complete and not self._parts:
            self.peers.clear()
        self._parts = [*self._parts, update] if update.more else []
        for change in update.changes:
            if change.settings is not None:
                self.peers[change.network_id] = {}
                self._settings[change.network_id] = change.settings
            peers = self.peers[change.network_id]
            for task_id in change.removed_peers:
                peers.pop(task_id, None)
            peers |= {peer.task_id: peer for peer in change.peers}
        for network_id in update.removed:
            del self.peers[network_id]
        if not update.more:
            self._on_applied()
            known = self.known
            held = [peer for network in known.values() if network.uses_tunnel for peer in network.peers.values()]
            self.keys.applied([peer for peer in held if peer.node_id == self._node_id])
            unconnected = nodes_to_check(known, self._node_id) - {peer.node_id for peer in held if peer.tunnel}
            report = self.keys.report and replace(self.keys.report, unconnected=tuple(sorted(unconnected)))
            self._acknowledged_at = max(self._acknowledged_at, self._world.now + self._world.latency())
            acknowledge = partial(self._acknowledge, session, update.version, report)
            self._world.after(self._acknowledged_at - self._world.now, acknowledge)

    def _acknowledge(self, session: int, version: int, report: TunnelReport | None) -> None:
        if session == self._session and self._node_id in self._world.sessions:
            self._world.networks.acked(self._node_id, NetworkAck(version, tunnel=report))
            if report is not None:
                self._world.after(WRITE_TIME, partial(self._store, session, report))

    def _store(self, session: int, report: TunnelReport) -> None:
        if session == self._session and self._node_id in self._world.sessions:
            store_report(self._world, self._node_id, report)
