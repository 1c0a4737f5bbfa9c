"""One agent's session on the leader, with its outgoing messages."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from hashlib import sha256
from typing import Protocol

from core.codec import encode
from core.errors import PyswarmError
from core.model import ImageOrders, Role, VolumeOrders
from core.transport.batching import batch
from manager.dispatcher.assignments import NodeAssignments
from manager.dispatcher.inbox import StatusInbox
from manager.dispatcher.wake_queue import WakeQueue
from manager.images.node_orders import NodeImageOrders
from manager.networks.ingress_state import NodePorts
from manager.networks.network_state import NodeNetworks
from manager.routing.router_state import NodeRouter
from proto import dispatcher_pb2 as pb
from proto.streams_pb2 import StreamInvitation


class Source(Protocol):
    """Provides the content of messages at the moment when they are sent."""

    def next_networks(self, session: "AgentSession") -> list[bytes]: ...
    def next_router(self, session: "AgentSession") -> list[pb.DispatcherMessage]: ...
    def next_volumes(self, session: "AgentSession") -> VolumeOrders | None: ...
    def next_images(self, session: "AgentSession") -> ImageOrders | None: ...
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
        self.router = NodeRouter(node_id)
        self._volumes_due = True
        self.sent_volumes: VolumeOrders | None = None
        self.images = NodeImageOrders(node_id)
        self._images_due = True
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

    def send_router(self) -> None:
        """Send what has changed in the router state. It follows the networks, which have the servers' addresses."""
        self.send_networks()

    def send_volumes(self) -> None:
        """Send the orders about volumes if they have changed."""
        self._volumes_due = True
        self._wake()

    def send_images(self, is_broadcast: bool = False) -> None:
        """Send what has changed in the orders about images. Set `is_broadcast` if many nodes may get the change."""
        self._images_due = True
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
            for message in batch(messages) if self.accepts_following else messages:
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
            updates = [pb.DispatcherMessage(networks=update) for update in source.next_networks(self)]
            yield from (*updates, *source.next_router(self))  # both from the same state of the store
        # Orders that change meanwhile must also arrive before the tasks that need them.
        while self._volumes_due or self._images_due:
            yield from self._next_orders(source)
        if self._assignments_due:
            self._assignments_due = False
            for assignments in source.next_assignments(self):
                yield pb.DispatcherMessage(assignments=assignments)
                self._ports_due = True  # a node's first published task requires the list of nodes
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

    def _next_orders(self, source: Source) -> Iterator[pb.DispatcherMessage]:
        if self._volumes_due:
            self._volumes_due = False
            orders = source.next_volumes(self)
            if orders is not None and orders != self.sent_volumes:
                self.sent_volumes, self._images_due = orders, True  # jobs pull images
                yield pb.DispatcherMessage(volumes=encode(orders))
        if self._images_due:
            self._images_due = False
            if (images := source.next_images(self)) is not None:
                yield pb.DispatcherMessage(images=encode(images))
