"""Sends each node the changes of its networks. Tasks start and stop after the nodes have applied the changes."""

import asyncio
from collections.abc import Collection, Iterable
from dataclasses import replace
from functools import partial
from itertools import islice
from weakref import WeakKeyDictionary

from core.clock import MILLISECOND, SECOND
from core.codec import decode
from core.model import NetworkAck, NetworkError, Node, Service, Task
from manager.allocator import tunnels
from manager.dispatcher.feed import Feed, Session, Term, Timer
from manager.dispatcher.nodes import MAX_TEXT
from manager.networks.acks import StartTimer, StopTimer
from manager.networks.conversion_watch import ConversionWatch
from manager.networks.key_rotation import KeyRotations
from manager.networks.network_state import Effect, NetworkTable, NodeNetworks
from manager.networks.uninformed import UninformedNodes
from manager.state.store import Commit, EventKind
from proto import dispatcher_pb2 as pb
from proto import model_pb2

BROADCAST_PAUSE = 2 * MILLISECOND
"""The time (ns) between two broadcasts, for each receiver of the first: 2 s for 1,000 nodes. A broadcast sends
changes of the ingress network to nodes. Without pauses, broadcasts could occupy the leader."""
ROTATION_PAUSE = 0.05
"""The minimum time (s) between two searches for a node that may switch its key."""
NEW_SERVICE_DELAY = 0.05
"""How long (s) a new service's names wait for its first tasks, so that nodes apply one update instead of two."""
MAX_NETWORK_ERRORS = 100


class NetworkFeed(Feed):
    def __init__(self, term: Term) -> None:
        super().__init__(term)
        self.receivers = {"network_ack": self._receive}
        self._store, self._clock, self._call_later = term.store, term.clock, term.call_later
        self._sessions = term.sessions
        self._sent: WeakKeyDictionary[Session, NodeNetworks] = WeakKeyDictionary()
        self._table = NetworkTable(term.store, term.store.index)
        self._broadcast_at = 0
        """The earliest time (ns) of the next broadcast."""
        self._audience: set[str] = set()
        """The ids of the nodes that receive the next broadcast if they are connected."""
        self._broadcast_timer: Timer | None = None
        self._starting = StartTimer(term)
        self._stopping = StopTimer(term)
        self._uninformed = UninformedNodes(term)
        self._rotations = KeyRotations(term.store, self._table, term.clock.now())
        self._conversion = ConversionWatch(term, self._table)
        self._store_has_changed = asyncio.Event()
        self._rotation_timer: Timer | None = None

    def begin(self, alive: Collection[str]) -> None:
        self._wait(self._table.begun, alive)
        self._conversion.follow()

    def close(self) -> None:
        self._starting.close()
        self._stopping.close()
        self._conversion.close()
        for timer in (self._broadcast_timer, self._rotation_timer):
            if timer is not None:
                timer.cancel()

    def observe(self, commit: Commit) -> None:
        effect = self._table.observe(self._store, commit.events, commit.index)
        if effect.nodes and all(e.kind is EventKind.CREATE and isinstance(e.object, Service) for e in commit.events):
            self._call_later(NEW_SERVICE_DELAY, partial(self._send, effect.nodes))
        else:
            self._send(effect.nodes)
        self._audience |= effect.others
        if self._audience and self._broadcast_timer is None:
            delay = max(0, self._broadcast_at - self._clock.now()) / SECOND
            self._broadcast_timer = self._call_later(delay, self._broadcast)
        self._stopping.observe(commit)
        self._wait(effect, self._sessions.keys())
        self._uninformed.observe(commit)
        self._conversion.follow()
        self._store_has_changed.set()
        self._rotations.observe(commit.events, self._clock.now())
        self._check_rotations_soon()

    def acked(self, node_id: str, ack: NetworkAck) -> None:
        """Record that the node has applied all changes up to the version of `ack`."""
        version = ack.version
        self._conversion.acked(node_id, ack)
        self._starting.acked(node_id, version)
        self._stopping.acked(node_id, version)
        self._uninformed.acked(node_id)
        self._rotations.acked(node_id, version)
        self._check_rotations_soon()

    def node_left(self, node_id: str) -> None:
        self._conversion.node_left(node_id)
        self._uninformed.node_left(node_id)
        self._starting.node_left(node_id)
        self._stopping.node_left(node_id)

    def open(self, session: Session, registration: pb.Register) -> None:
        self._sent[session] = NodeNetworks(session.node_id)

    def next(self, session: Session) -> list[pb.DispatcherMessage]:
        return [pb.DispatcherMessage(networks=update) for update in self._sent[session].next(self._table)]

    def may_start(self, task: Task) -> bool:
        """Return whether the task has addresses, and all nodes of its networks have them and its node's key."""
        if not task.addresses or self._starting.is_waiting(task.id) or self._table.waits_for_key(task.id):
            return False
        return not self._uninformed.holds_up(task)

    async def until_connected(self, attachment_id: str) -> None:
        """Wait until the nodes have received the addresses of an attached container, which belongs to no service."""
        while self._table.waits_for_key(attachment_id):
            self._store_has_changed.clear()
            await self._store_has_changed.wait()
        await self._starting.until_released(attachment_id)

    def may_stop(self, task: Task) -> bool:
        return not self._stopping.is_waiting(task.id)

    def awaits_responses(self, task: Task) -> bool:
        return self._stopping.holds_up(task)

    def _receive(self, session: Session, message: model_pb2.NetworkAck) -> None:
        ack, node_id = decode(NetworkAck, message), session.node_id
        if ack.tunnel is not None:
            tunnels.check_report(self._store, node_id, ack.tunnel)
        self.term.update_node(node_id, "tunnel", partial(tunnels.with_report, report=ack.tunnel))
        if (ack.tunnel is not None and ack.tunnel.has_handshake) or not self._table.has_tunnel_partner(node_id):
            self._admit(node_id)
        self.acked(node_id, ack)
        errors = [error for error in ack.errors if self._store.network(error.network_id) is not None]
        self.term.update_node(node_id, "network errors", lambda _, node: with_network_errors(node, errors))

    def _admit(self, node_id: str) -> None:
        """Let a new node get tasks."""
        node = self._store.node(node_id)
        if node is not None and node.needs_first_handshake:
            self.term.update_node(node_id, "handshake", lambda _, new: replace(new, needs_first_handshake=False))

    def allow_switch(self, node_id: str, next_key: bytes) -> None:
        """Let the node switch its tunnel to this key."""
        self.term.update_node(node_id, "switch", lambda _, node: tunnels.with_switch(node, next_key))

    def _send(self, node_ids: set[str]) -> None:
        for node_id in sorted(node_ids & self._sessions.keys()):
            self._sessions[node_id].send(self)

    def _check_rotations_soon(self) -> None:
        if self._rotations.is_active and self._rotation_timer is None:
            self._rotation_timer = self._call_later(ROTATION_PAUSE, self._check_rotations)

    def _check_rotations(self) -> None:
        self._rotation_timer = None
        if (switch := self._rotations.next_switch(self._clock.now())) is not None:
            self.allow_switch(*switch)
        if self._rotations.is_switching(self._clock.now()):  # no event follows if the node fails to switch
            self._check_rotations_soon()

    def _broadcast(self) -> None:
        self._broadcast_timer = None
        receivers, self._audience = sorted(self._audience & self._sessions.keys()), set()
        self._broadcast_at = self._clock.now() + BROADCAST_PAUSE * len(receivers)
        for node_id in receivers:
            self._sessions[node_id].send(self, is_broadcast=True)

    def _wait(self, effect: Effect, alive: Collection[str]) -> None:
        version = self._table.version
        for networks, task_ids in effect.starting.items():
            self._starting.begin(version, task_ids, self._table.nodes_of(networks).intersection(alive))
        for networks, task_ids in effect.stopping.items():
            self._stopping.begin(version, task_ids, self._table.nodes_of(networks) & self._stopping.nodes.union(alive))


def with_network_errors(node: Node, errors: Iterable[NetworkError]) -> Node:
    messages = {error.network_id: error.message[:MAX_TEXT] for error in errors}
    kept = islice(messages.items(), MAX_NETWORK_ERRORS)
    return replace(node, network_errors=tuple(NetworkError(network_id, message) for network_id, message in kept))
