"""Sends each node the changes of its networks. Tasks start and stop after the nodes have applied the changes."""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Protocol

from core.clock import MILLISECOND, SECOND, Clock
from core.model import Service, Task
from manager.networks.acks import GRACE, AckTimer, CallLater, Timer
from manager.networks.key_rotation import KeyRotations
from manager.networks.network_state import Effect, NetworkTable, NodeNetworks
from manager.state.store import Commit, EventKind, Store

BROADCAST_PAUSE = 2 * MILLISECOND
"""The time (ns) between two broadcasts, for each receiver of the first: 2 s for 1,000 nodes. A broadcast sends
changes of the ingress network to nodes. Without pauses, broadcasts could occupy the leader."""
ROTATION_PAUSE = 0.05
"""The minimum time (s) between two searches for a node that may switch its key."""
NEW_SERVICE_DELAY = 0.05
"""How long (s) a new service's names wait for its first tasks, so that nodes apply one update instead of two."""


class Session(Protocol):
    """The part of an agent's session (its connection to the leader) that sends networks."""

    @property
    def networks(self) -> NodeNetworks: ...

    def send_networks(self, is_broadcast: bool = False) -> None: ...


class NetworkSync:
    """Each new leader creates a new NetworkSync. `on_release` gets the id of each task that may start or stop now.

    `on_switch` gets the id and the next key of each node that may switch to this key.
    """

    def __init__(
        self,
        store: Store,
        clock: Clock,
        call_later: CallLater,
        sessions: Mapping[str, Session],
        on_release: Callable[[str], None],
        on_switch: Callable[[str, bytes], None],
    ) -> None:
        self._store = store
        self._sessions = sessions
        self._table = NetworkTable(store, store.index)
        self._clock = clock
        self._call_later = call_later
        self._broadcast_at = 0
        """The earliest time (ns) of the next broadcast."""
        self._receivers: set[str] = set()
        """The ids of the nodes that receive the next broadcast if they are connected."""
        self._broadcast_timer: Timer | None = None
        self._starting = AckTimer(clock, call_later, 0, on_release)
        self._stopping = AckTimer(clock, call_later, GRACE, on_release)
        self._rotations = KeyRotations(store, self._table, clock.now())
        self._on_switch = on_switch
        self._store_has_changed = asyncio.Event()
        self._rotation_timer: Timer | None = None

    def adopt(self, alive: Iterable[str]) -> None:
        """After an election, delay the start and stop of tasks until the `alive` nodes have applied earlier changes."""
        self._wait(self._table.begun, alive)

    def close(self) -> None:
        self._starting.close()
        self._stopping.close()
        for timer in (self._broadcast_timer, self._rotation_timer):
            if timer is not None:
                timer.cancel()

    def store_changed(self, commit: Commit) -> None:
        effect = self._table.observe(self._store, commit.events, commit.index)
        if effect.nodes and all(e.kind is EventKind.CREATE and isinstance(e.object, Service) for e in commit.events):
            self._call_later(NEW_SERVICE_DELAY, partial(self._send, effect.nodes))
        else:
            self._send(effect.nodes)
        self._receivers |= effect.others
        if self._receivers and self._broadcast_timer is None:
            delay = max(0, self._broadcast_at - self._clock.now()) / SECOND
            self._broadcast_timer = self._call_later(delay, self._broadcast)
        self._wait(effect, self._sessions)
        self._store_has_changed.set()
        self._rotations.observe(commit.events, self._clock.now())
        self._check_rotations_soon()

    def acked(self, node_id: str, version: int) -> None:
        """Record that the node has applied all changes up to `version`."""
        self._starting.acked(node_id, version)
        self._stopping.acked(node_id, version)
        self._rotations.acked(node_id, version)
        self._check_rotations_soon()

    def node_left(self, node_id: str) -> None:
        self._starting.node_left(node_id)
        self._stopping.node_left(node_id)

    def next_updates(self, session: Session) -> list[bytes]:
        """Return the changes of the node's networks since the last call, as serialized NetworkUpdates."""
        return session.networks.next(self._table)

    def is_connected(self, task: Task) -> bool:
        """Return whether the task has addresses, and all nodes of its networks have them and its node's key."""
        return bool(task.addresses) and not (self._starting.is_waiting(task.id) or self._table.waits_for_key(task.id))

    async def until_connected(self, attachment_id: str) -> None:
        """Wait until the nodes have received the addresses of an attached container, which belongs to no service."""
        while self._table.waits_for_key(attachment_id):
            self._store_has_changed.clear()
            await self._store_has_changed.wait()
        await self._starting.until_released(attachment_id)

    def is_draining(self, task: Task) -> bool:
        """Return whether nodes may still send new connections to the task."""
        return self._stopping.is_waiting(task.id)

    def _send(self, node_ids: set[str]) -> None:
        for node_id in sorted(node_ids & self._sessions.keys()):
            self._sessions[node_id].send_networks()

    def _check_rotations_soon(self) -> None:
        if self._rotations.is_active and self._rotation_timer is None:
            self._rotation_timer = self._call_later(ROTATION_PAUSE, self._check_rotations)

    def _check_rotations(self) -> None:
        self._rotation_timer = None
        if (switch := self._rotations.next_switch(self._clock.now())) is not None:
            self._on_switch(*switch)
        if self._rotations.is_switching(self._clock.now()):  # no event follows if the node fails to switch
            self._check_rotations_soon()

    def _broadcast(self) -> None:
        self._broadcast_timer = None
        receivers, self._receivers = sorted(self._receivers & self._sessions.keys()), set()
        self._broadcast_at = self._clock.now() + BROADCAST_PAUSE * len(receivers)
        for node_id in receivers:
            self._sessions[node_id].send_networks(is_broadcast=True)

    def _wait(self, effect: Effect, alive: Iterable[str]) -> None:
        for timer, waiting in ((self._starting, effect.starting), (self._stopping, effect.stopping)):
            for networks, task_ids in waiting.items():
                timer.begin(self._table.version, task_ids, self._table.nodes_of(networks).intersection(alive))
