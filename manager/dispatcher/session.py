"""One agent's session on the leader, with its outgoing messages."""

import asyncio
from collections.abc import AsyncIterator, Iterator, Sequence
from hashlib import sha256

from core.errors import PyswarmError
from core.model import Role
from core.transport.batching import batch
from manager.dispatcher.feed import Feed
from manager.dispatcher.inbox import StatusInbox
from manager.dispatcher.nodes import Machine
from manager.dispatcher.wake_queue import WakeQueue
from proto import dispatcher_pb2 as pb
from proto.streams_pb2 import StreamInvitation


class AgentSession:
    """A session from registration until the end of its stream. All methods run on the event loop.

    An agent that reads slowly receives only the newest state. One of another version has no `feeds`.
    """

    def __init__(
        self, session_id: str, node_id: str, role: Role, term: int, feeds: Sequence[Feed], wake_queue: WakeQueue
    ) -> None:
        self.id = session_id
        self.node_id = node_id
        self.role = role
        """The role in the certificate with which the session was opened."""
        self.machine = Machine()
        self.epoch = 0
        self.last_message_at = 0
        self.other_machines: dict[str, int] = {}
        """When (ns) other machines have first called as this node during the session, by their ids or addresses."""
        self._term = term
        self.inbox = StatusInbox()
        self._feeds = feeds
        self._due = set(feeds)
        self.closed = False
        self._error: PyswarmError | None = None
        self._wake_queue = wake_queue
        self._awake = asyncio.Event()
        self._info: pb.SessionInfo | None = None
        """The newest session information, until it is sent."""
        self._sent_info = b""
        """The digest of the session information that was sent last; empty if none was sent."""
        self._ack: int | None = None
        self._invitations: list[StreamInvitation] = []
        self._logs: dict[str, pb.LogSubscription] = {}
        self._subscribed: set[str] = set()
        """The log subscriptions that the agent has received."""

    def send_info(self, info: pb.SessionInfo, is_broadcast: bool = False) -> None:
        """Send `info` if it differs from what was sent last. Set `is_broadcast` if all nodes get the change."""
        self._info = info
        self._wake(is_broadcast)

    def send(self, *feeds: Feed, is_broadcast: bool = False) -> None:
        """Send what has changed in these feeds. Set `is_broadcast` if many nodes may get the change."""
        self._due.update(feeds)
        self._wake(is_broadcast)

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

    async def messages(self) -> AsyncIterator[pb.DispatcherMessage]:
        """Yield the messages for the agent until `close` is called. Raise the error that was given to `close`."""
        self._awake.set()
        while True:
            await self._awake.wait()
            self._awake.clear()
            for message in batch(self._next_messages()):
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

    def _next_messages(self) -> Iterator[pb.DispatcherMessage]:
        if self._ack is not None:
            sequence, self._ack = self._ack, None
            yield pb.DispatcherMessage(status_ack=pb.StatusAck(sequence=sequence))
        info, self._info = self._info, None
        if info is not None:
            before = self._sent_info
            self._sent_info = sha256(info.SerializeToString(deterministic=True)).digest()
            if not before:
                welcome = pb.Welcome(
                    session_id=self.id, info=info, term=self._term, has_same_version=bool(self._feeds), epoch=self.epoch
                )
                yield pb.DispatcherMessage(welcome=welcome)
            elif self._sent_info != before:
                yield pb.DispatcherMessage(info=info)
        yield from self._changes()
        invitations, self._invitations = self._invitations, []
        for invitation in invitations:
            yield pb.DispatcherMessage(invitation=invitation)
        logs, self._logs = self._logs, {}
        for subscription in logs.values():
            if not subscription.close:
                self._subscribed.add(subscription.id)
            yield pb.DispatcherMessage(logs=subscription)

    def _changes(self) -> list[pb.DispatcherMessage]:
        """Return the feeds' messages together. If the store changed between two, a task could precede what it needs."""
        messages: list[pb.DispatcherMessage] = []
        for feed in self._feeds:
            if feed in self._due:
                self._due.remove(feed)
                if changes := feed.next(self):
                    messages += changes
                    self._due.update(feed.followers)
        return messages
