"""One agent's session on the leader: its outgoing messages, and status reports that are not stored yet. A queue limits
how many sessions send at the same time."""

import asyncio
from collections.abc import AsyncIterator, Iterator, Mapping
from hashlib import sha256
from itertools import islice
from typing import Protocol

from core.errors import PyswarmError
from core.following import combined
from core.model import Role, TaskStatus
from manager.dispatcher.assignments import NodeAssignments
from manager.dispatcher.ingress_state import NodePorts
from manager.dispatcher.network_state import NodeNetworks
from proto import dispatcher_pb2 as pb
from proto.streams_pb2 import StreamInvitation

WAKE_BATCH = 10
"""The smallest number of sessions that are woken at a time."""
_BATCHES = 200
"""If more than WAKE_BATCH * _BATCHES sessions wait, the batches are larger."""
_WAKE_INTERVAL = 0.008
"""Seconds between two batches. 1,000 sessions take less than a second."""
_LATE_FACTOR = 3
"""If the event loop is late, the interval grows by this multiple of the loop's delay."""
_MAX_EXTRA = 0.03
"""The maximum growth in seconds."""


class WakeQueue:
    """Wakes waiting sessions in order, a batch at a time.

    So the event loop has time for other work while many sessions have changes to send. Changes that a session collects
    while it waits are sent in one message.

    Broadcasts to all nodes have their own queue, so that a node's new tasks do not wait for thousands of other nodes.
    Each queue has its own batches, so neither slows down the other.
    """

    def __init__(self) -> None:
        self._waiting: dict[asyncio.Event, None] = {}
        self._broadcast: dict[asyncio.Event, None] = {}
        self._running = False

    def wake(self, waiter: asyncio.Event, is_broadcast: bool = False) -> None:
        """Set `waiter` when its turn comes. A waiter that is already in the queue is not added again."""
        (self._broadcast if is_broadcast else self._waiting)[waiter] = None
        if not self._running:
            self._running = True
            loop = asyncio.get_running_loop()
            loop.call_soon(self._wake_batch, loop.time())

    def _wake_batch(self, due: float) -> None:
        for queue in (self._waiting, self._broadcast):
            for waiter in list(islice(queue, max(WAKE_BATCH, len(queue) // _BATCHES))):
                self._waiting.pop(waiter, None)
                self._broadcast.pop(waiter, None)
                waiter.set()
        self._running = bool(self._waiting or self._broadcast)
        if self._running:
            loop = asyncio.get_running_loop()
            now = loop.time()
            due = now + _WAKE_INTERVAL + min(_LATE_FACTOR * (now - due), _MAX_EXTRA)
            loop.call_at(due, self._wake_batch, due)


MAX_STATUSES = 200
"""The maximum number of statuses of one session that are written at the same time."""


class StatusInbox:
    """Collects an agent's status reports until they are written to the store.

    Only the newest status of a task is kept.
    """

    def __init__(self) -> None:
        self._pending: dict[str, TaskStatus] = {}
        self._received = 0
        """The number of the last report."""
        self._taken = 0
        """The number of the last report whose statuses `take` has returned completely."""
        self._acked = 0
        self.writing = False
        """Whether statuses returned by `take` are still being written."""

    def add(self, sequence: int, statuses: Mapping[str, TaskStatus]) -> None:
        """Add the agent's report number `sequence`."""
        self._pending |= statuses
        self._received = sequence
        # An agent may use a number again, and expects another acknowledgement.
        self._taken, self._acked = min(self._taken, sequence - 1), min(self._acked, sequence - 1)

    def take(self) -> dict[str, TaskStatus]:
        """Return the statuses to write next; empty while others are being written."""
        if self.writing:
            return {}
        taken = {task_id: self._pending.pop(task_id) for task_id in list(self._pending)[:MAX_STATUSES]}
        self.writing = bool(taken)
        if not self._pending:
            self._taken = self._received
        return taken

    def written(self) -> None:
        """Record that the statuses from `take` are committed."""
        self.writing = False

    def failed(self) -> None:
        """Drop all pending statuses after a failed write. The agent gets no acknowledgement, and sends them again."""
        self.writing = False
        self._pending.clear()
        self._taken = self._acked = self._received

    def next_ack(self) -> int | None:
        """Return the number of the newest committed report if it is not acknowledged yet, otherwise None.

        A report is acknowledged even if a newer one waits. Otherwise, the agent would repeat it.
        """
        if self.writing or self._taken <= self._acked:
            return None
        self._acked = self._taken
        return self._acked


class Source(Protocol):
    """Provides the content of messages at the moment when they are sent."""

    def next_networks(self, session: "AgentSession") -> list[bytes]: ...
    def next_assignments(self, session: "AgentSession") -> list[pb.Assignments]: ...
    def next_ports(self, session: "AgentSession") -> pb.DispatcherMessage | None: ...


class AgentSession:
    """A session from registration until the end of its stream. All methods run on the event loop.

    An agent that reads slowly receives only the newest state.
    """

    def __init__(self, session_id: str, node_id: str, role: Role, term: int, wake_queue: WakeQueue) -> None:
        self.id = session_id
        self.node_id = node_id
        self.role = role
        """The role in the certificate with which the session was opened."""
        self._term = term
        self.assignments = NodeAssignments(node_id)
        self.networks = NodeNetworks(node_id)
        self.inbox = StatusInbox()
        self.closed = False
        self._error: PyswarmError | None = None
        self._wake_queue = wake_queue
        self._awake = asyncio.Event()
        self._info: pb.SessionInfo | None = None
        """The newest session information, until it is sent."""
        self._sent_info = b""
        """The digest of the session information that was sent last; empty if none was sent."""
        self._ack: int | None = None
        self._assignments_due = True
        self._networks_due = True
        self.ports = NodePorts()
        self._ports_due = True
        self.accepts_streams = False
        self.accepts_following = False
        self._invitations: list[StreamInvitation] = []
        self._logs: dict[str, pb.LogSubscription] = {}
        self._subscribed: set[str] = set()
        """The log subscriptions that the agent has received."""

    def send_info(self, info: pb.SessionInfo, is_broadcast: bool = False) -> None:
        """Send `info` if it differs from what was sent last. Set `is_broadcast` if all nodes get the change."""
        self._info = info
        self._wake(is_broadcast)

    def touch(self, task_id: str) -> None:
        """Check the task's assignment again, and send what has changed."""
        self.assignments.touch(task_id)
        self.send_assignments()

    def send_assignments(self) -> None:
        """Send what has changed in the node's tasks."""
        self._assignments_due = True
        self._wake()

    def send_networks(self, is_broadcast: bool = False) -> None:
        """Send what has changed in the node's networks. Set `is_broadcast` for changes of the ingress network."""
        self._networks_due = True
        self._wake(is_broadcast)

    def send_ports(self) -> None:
        """Send what has changed in the published ports.

        Networks are sent first, because nodes need the addresses of the tasks that serve the ports.
        """
        self._ports_due = self._networks_due = True
        self._wake(is_broadcast=True)

    def send_ack(self, sequence: int) -> None:
        """Acknowledge the agent's status reports up to `sequence`."""
        self._ack = sequence
        self._wake()

    def subscribe(self, message: pb.LogSubscription) -> None:
        """Send `message`, which begins a log subscription, adds tasks to it, or ends it."""
        pending = self._logs.pop(message.id, None)
        if message.close:
            if message.id not in self._subscribed:
                return
            self._subscribed.discard(message.id)
        elif pending is not None:
            message.task_ids.extend(pending.task_ids)
        self._logs[message.id] = message
        self._wake()

    def invite(self, invitation: StreamInvitation) -> None:
        self._invitations.append(invitation)
        self._wake()

    def close(self, error: PyswarmError | None = None) -> None:
        """End the stream, with `error` if given. Further calls have no effect."""
        if not self.closed:
            self.closed = True
            self._error = error
            self._awake.set()  # not through the queue: the node must find the next leader in time

    async def messages(self, source: Source) -> AsyncIterator[pb.DispatcherMessage]:
        """Yield the messages for the agent until `close` is called. Raise the error that was given to `close`."""
        self._awake.set()
        while True:
            await self._awake.wait()
            self._awake.clear()
            messages = self._next_messages(source)
            for message in combined(messages) if self.accepts_following else messages:
                if self.closed:
                    break
                yield message
                del message  # free its memory while the session waits
            if self._error is not None:
                raise self._error
            if self.closed:
                return

    def _wake(self, is_broadcast: bool = False) -> None:
        self._wake_queue.wake(self._awake, is_broadcast)

    def _next_messages(self, source: Source) -> Iterator[pb.DispatcherMessage]:
        if self._ack is not None:
            sequence, self._ack = self._ack, None
            yield pb.DispatcherMessage(status_ack=pb.StatusAck(sequence=sequence))
        info, self._info = self._info, None
        if info is not None:
            before = self._sent_info
            self._sent_info = sha256(info.SerializeToString(deterministic=True)).digest()
            if not before:
                welcome = pb.Welcome(session_id=self.id, info=info, accepts_following=True, term=self._term)
                yield pb.DispatcherMessage(welcome=welcome)
            elif self._sent_info != before:
                yield pb.DispatcherMessage(info=info)
        if self._networks_due:
            self._networks_due = False
            for update in source.next_networks(self):
                yield pb.DispatcherMessage(networks=update)
        if self._assignments_due:
            self._assignments_due = False
            for assignments in source.next_assignments(self):
                yield pb.DispatcherMessage(assignments=assignments)
                self._ports_due = True  # in a large cluster, a node's first published task requires the list of nodes
        if self._ports_due:
            self._ports_due = False
            ports = source.next_ports(self)
            if ports is not None:
                yield ports
        invitations, self._invitations = self._invitations, []
        for invitation in invitations:
            yield pb.DispatcherMessage(invitation=invitation)
        logs, self._logs = self._logs, {}
        for subscription in logs.values():
            if not subscription.close:
                self._subscribed.add(subscription.id)
            yield pb.DispatcherMessage(logs=subscription)
