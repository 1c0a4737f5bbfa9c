"""A stream from this member to another member. It sends requests and receives the responses, in order.

If the stream breaks or its queue is full, the queue is dropped and a new stream is opened. Raft repeats unacknowledged
messages.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from random import Random

import grpc

from core.backoff import Backoff
from core.errors import InvalidArgument, PyswarmError
from core.logs import logger
from core.transport.rpc import error_of
from identity.credentials import Credentials
from proto import raft_pb2 as pb
from proto.raft_pb2_grpc import RaftStub
from raft import codec
from raft.formats import hello_of
from raft.membership import Peer
from raft.messages import Append, Message

log = logger("raft.link")
REMOVED_KEY = "pyswarm-raft-removed"
"""This key is in the trailing metadata of the error that a removed node receives."""
_CONNECT_TIMEOUT = 2.0
_MAX_QUEUED = 128 << 20
"""The limit of the queue in bytes."""
_HEAD_BYTES = 64


@dataclass(frozen=True, slots=True)
class Connection:
    """The channel of an open stream, and its first message. Snapshots are sent over the same channel."""

    channel: grpc.aio.Channel
    hello: pb.RaftMessage.Hello


class Link:
    """Keeps a stream to `peer` open until `close`. Callbacks run on the event loop."""

    def __init__(
        self,
        own: Peer,
        peer: Peer,
        credentials: Credentials,
        rng: Random,
        received: Callable[[str, Message], None],
        changed: Callable[[str, bool], None],
        removed: Callable[[], None],
        refused: Callable[[str, PyswarmError], None],
    ) -> None:
        self.peer = peer
        self.up = False
        self._own = own
        self._credentials = credentials
        self._backoff = Backoff(rng, first=0.05, limit=1.0)
        self._received = received
        self._changed = changed
        self._removed = removed
        self._refused = refused
        self._queue: deque[Message] = deque()
        self._queued = 0
        self._wake = asyncio.Event()
        self._retry = asyncio.Event()
        self.connection: Connection | None = None
        self._session: asyncio.Task[None] | None = None
        self._task = asyncio.create_task(self._run(), name=f"raft link to {peer.node_id}")

    def send(self, message: Message) -> None:
        if not self.up:
            return
        self._queued += _size(message)
        if self._queued > _MAX_QUEUED:
            log.warning("a manager receives too slowly; reconnecting to it", node=self.peer.node_id)
            self._mark(False)
            self.renew()
            return
        self._queue.append(message)
        self._wake.set()

    def renew(self, peer: Peer | None = None) -> None:
        """Reconnect with the latest certificate. If `peer` is given, connect to its address from now on."""
        self.peer = peer or self.peer
        self.retry()
        if self._session is not None:
            self._session.cancel()

    def retry(self) -> None:
        """Connect now instead of waiting for the next attempt."""
        self._backoff.reset()
        self._retry.set()

    async def close(self) -> None:
        self._task.cancel()
        with suppress(asyncio.CancelledError):
            await self._task

    async def _run(self) -> None:
        while True:
            self._retry.clear()
            self._session = asyncio.create_task(self._one_session())
            self._session.add_done_callback(_mark_retrieved)
            try:
                await asyncio.wait((self._session,))
            finally:
                self._session.cancel()
                self._mark(False)
            if not self._session.cancelled():
                self._log_failure(self._session.exception())
            with suppress(TimeoutError):
                async with asyncio.timeout(self._backoff.next()):
                    await self._retry.wait()

    async def _one_session(self) -> None:
        self._queue.clear()
        self._queued = 0
        async with self._credentials.channel(self.peer.addr, self.peer.node_id) as channel:
            call = RaftStub(channel).Exchange()
            hello = hello_of(self._own, self.peer)
            try:
                async with asyncio.timeout(self._credentials.timeout_factor * _CONNECT_TIMEOUT):
                    await call.write(pb.RaftMessage(hello=hello))
                    await call.initial_metadata()
                self.connection = Connection(channel, hello)
                self._mark(True)
                async with asyncio.TaskGroup() as group:
                    group.create_task(self._write(call))
                    group.create_task(self._read(call))
            finally:
                call.cancel()
                self.connection = None

    async def _write(self, call: grpc.aio.StreamStreamCall[pb.RaftMessage, pb.RaftMessage]) -> None:
        while True:
            while self._queue:
                message = self._queue.popleft()
                await call.write(codec.encode_message(message))
                self._queued -= _size(message)
            self._wake.clear()
            await self._wake.wait()

    async def _read(self, call: grpc.aio.StreamStreamCall[pb.RaftMessage, pb.RaftMessage]) -> None:
        while True:
            wire = await call.read()
            if not isinstance(wire, pb.RaftMessage):
                raise ConnectionResetError("the stream ended")
            self._backoff.reset()
            self._received(self.peer.node_id, codec.decode_message(wire))

    def _mark(self, up: bool) -> None:
        if up != self.up:
            self.up = up
            self._changed(self.peer.node_id, up)

    def _log_failure(self, failure: BaseException | None) -> None:
        cause = failure.exceptions[0] if isinstance(failure, BaseExceptionGroup) else failure
        match cause:
            case grpc.aio.AioRpcError():
                metadata = cause.trailing_metadata()
                if metadata is not None and REMOVED_KEY in metadata:
                    self._removed()
                self._refused(self.peer.node_id, error_of(cause))
                log.debug(
                    "cannot connect to a manager", node=self.peer.node_id, addr=self.peer.addr, reason=cause.details()
                )
            case TimeoutError() | ConnectionResetError() | asyncio.InvalidStateError() | None:
                log.debug("cannot connect to a manager", node=self.peer.node_id, addr=self.peer.addr, reason=str(cause))
            case InvalidArgument():
                log.warning("a manager sent a malformed message", node=self.peer.node_id, reason=cause.message)
            case _:
                log.error("internal error in the stream to a manager", node=self.peer.node_id, exc_info=cause)


def _size(message: Message) -> int:
    return _HEAD_BYTES + (message.size if isinstance(message, Append) else 0)


def _mark_retrieved(session: asyncio.Task[None]) -> None:
    """Read the session's exception. Otherwise, asyncio may log it as unhandled."""
    if not session.cancelled():
        session.exception()
