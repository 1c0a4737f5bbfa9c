"""The manager's side of streams to nodes. The server needs an AccessInterceptor, which authorizes calls and maps errors
to gRPC statuses."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from secrets import compare_digest, token_bytes
from typing import Any

from core.errors import DeadlineExceeded, PermissionDenied, PyswarmError, Unavailable
from core.ids import new_id
from core.model import Node
from core.transport.streams import Call, Stream
from identity.access import Context, peer_identity
from manager.rules.nodes import is_lost
from manager.state.store import Commit, Store
from proto.streams_pb2 import StreamFrame, StreamRequest
from proto.streams_pb2_grpc import StreamsServicer

OPEN_SECONDS = 10.0
_INVITATIONS = 3
"""An invitation is lost if the node replaces its session at that moment. Only one call can use its ticket."""
_TICKET_BYTES = 32
_TICKET_SECONDS = 10.0
"""A node must send the ticket from its invitation within this time after the start of its call."""

Invite = Callable[[str, str, bytes, str], Awaitable[None]]
"""`LeaderApi.invite_node`. The arguments are the node's id, the stream's id, the ticket and this manager's
address."""


@dataclass(slots=True)
class _Invited:
    node_id: str
    ticket: bytes = field(default_factory=lambda: token_bytes(_TICKET_BYTES), repr=False)
    stream: asyncio.Future[Stream] = field(default_factory=lambda: asyncio.get_running_loop().create_future())
    closed: asyncio.Event = field(default_factory=asyncio.Event)


class _AbortableCall:
    """A call whose reads and writes can be ended at once. gRPC notices a dead peer only when a ping fails."""

    def __init__(self, call: Call) -> None:
        self._call = call
        self._reason = ""
        self._waiting: set[asyncio.Timeout] = set()

    async def read(self) -> Any:
        async with self._until_aborted():
            return await self._call.read()

    async def write(self, message: StreamFrame, /) -> None:
        async with self._until_aborted():
            await self._call.write(message)

    def abort(self, reason: str) -> None:
        """Make all pending and later reads and writes raise Unavailable."""
        if not self._reason:
            self._reason = reason
            for timeout in self._waiting:
                timeout.reschedule(0)

    @asynccontextmanager
    async def _until_aborted(self) -> AsyncIterator[None]:
        if self._reason:
            raise Unavailable(self._reason)
        try:
            async with asyncio.timeout(None) as timeout:
                self._waiting.add(timeout)
                try:
                    yield
                finally:
                    self._waiting.discard(timeout)
        except TimeoutError:
            raise Unavailable(self._reason) from None


async def _repeat(invite: Callable[[], Awaitable[None]], interval: float) -> None:
    """Send the further invitations. They may fail, because the node needs no leader to follow the first one."""
    for _ in range(_INVITATIONS - 1):
        await asyncio.sleep(interval)
        with suppress(PyswarmError):
            await invite()


class Streams(StreamsServicer):
    """`addr` is this manager's host:port, to which invited nodes open their streams within `open_seconds`.

    A node's streams raise Unavailable as soon as `store` shows that the node is down or removed.
    """

    def __init__(self, store: Store, invite: Invite, addr: str, open_seconds: float = OPEN_SECONDS) -> None:
        self._store = store
        self._invite = invite
        self._addr = addr
        self._open_seconds = open_seconds
        self._invited: dict[str, _Invited] = {}
        self._calls: dict[str, set[_AbortableCall]] = {}
        """The open calls. The keys are node ids."""
        store.watch(self._store_changed)

    @asynccontextmanager
    async def open(self, node_id: str, request: StreamRequest) -> AsyncIterator[Stream]:
        """Open a stream to a node, and send `request`. The node cancels its work when the `async with` block ends.

        Raises Unavailable if the node cannot be reached.
        """
        stream_id, invited = new_id(), _Invited(node_id)
        self._invited[stream_id] = invited
        try:
            stream = await self._wait_for_node(stream_id, invited)
            await stream.send(StreamFrame(request=request))
            yield stream
        finally:
            self._invited.pop(stream_id, None)
            invited.closed.set()

    async def _wait_for_node(self, stream_id: str, invited: _Invited) -> Stream:
        """Invite the node, and return the stream that it opens. Raises Unavailable after `open_seconds`."""
        invite = partial(self._invite, invited.node_id, stream_id, invited.ticket, self._addr)
        await invite()
        repeating = asyncio.create_task(_repeat(invite, self._open_seconds / _INVITATIONS))
        try:
            await asyncio.wait([invited.stream], timeout=self._open_seconds)
        finally:
            repeating.cancel()
        if not invited.stream.done():
            raise Unavailable(
                f"the node has not connected to this manager within {self._open_seconds:g} s: "
                f"can it reach {self._addr}?"
            )
        return invited.stream.result()

    async def Open(  # type: ignore[override]  # it writes to the context instead of yielding
        self, request_iterator: AsyncIterator[StreamFrame], context: Context
    ) -> None:
        """Serve the stream of an invited node until `open` has ended. Raises PermissionDenied for other nodes."""
        try:
            async with asyncio.timeout(_TICKET_SECONDS):
                first = await anext(request_iterator, StreamFrame())
        except TimeoutError:
            raise DeadlineExceeded(f"no ticket arrived within {_TICKET_SECONDS:g} s") from None
        await context.send_initial_metadata(())  # after a cancelled first write, gRPC would send it twice, and fail
        invited = self._invited.get(first.ticket.id)
        if (
            invited is None
            or invited.node_id != peer_identity(context).node_id
            or not compare_digest(invited.ticket, first.ticket.ticket)
        ):
            raise PermissionDenied("this node was not invited to open a stream, or the invitation has ended")
        del self._invited[first.ticket.id]
        call, calls = _AbortableCall(context), self._calls.setdefault(invited.node_id, set())
        calls.add(call)
        try:
            invited.stream.set_result(Stream(call))
            await invited.closed.wait()
        finally:
            calls.remove(call)
            if not calls:
                del self._calls[invited.node_id]

    def _store_changed(self, commit: Commit) -> None:
        if not self._calls:
            return
        changed = (event.object.id for event in commit.events if isinstance(event.object, Node))
        for node_id in self._calls if commit.restored else self._calls.keys() & changed:
            node = self._store.node(node_id)
            if node is None:
                self._abort(node_id, "the node was removed from the cluster")
            elif is_lost(node):
                name = node.description.hostname if node.description is not None else node_id
                self._abort(node_id, f"node {name} is down")

    def _abort(self, node_id: str, reason: str) -> None:
        for call in self._calls[node_id]:
            call.abort(f"the connection between the manager and the node was lost: {reason}")
