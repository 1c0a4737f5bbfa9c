"""One side of a stream between a manager and a node. proto/streams.proto describes the frames."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any, Protocol

import grpc

from core.errors import PyswarmError, Unavailable
from core.transport.rpc import error_of, error_with
from proto.streams_pb2 import StreamEnd, StreamError, StreamFrame

MAX_DATA = 64 << 10
"""The maximum size of a frame's data in bytes. gRPC's cost is mostly per frame, and a pipe holds this much."""
KEPT_CONNECTIONS = 4
"""A node keeps this number of connections to a manager for later streams. More streams at once need TLS handshakes."""


class Call(Protocol):
    """The client's or the server's side of a two-way gRPC call."""

    async def read(self) -> Any: ...

    async def write(self, message: StreamFrame, /) -> None: ...


class Stream:
    """Iterate over a stream to receive the other side's frames, until that side sends `end`.

    The iteration and `send` raise Unavailable if the connection is lost. The iteration raises the error that the other
    side has sent.
    """

    def __init__(self, call: Call) -> None:
        self._call = call
        self._sending = asyncio.Lock()
        self._reading: asyncio.Future[Any] | None = None

    async def send(self, frame: StreamFrame) -> None:
        """Send the frame. Wait until it was sent, so that a slow receiver slows down the sender."""
        async with self._sending:  # grpc.aio hangs if two asyncio tasks write at the same time
            try:
                await self._call.write(frame)
            except grpc.RpcError, grpc.aio.BaseError, asyncio.InvalidStateError:
                raise _lost() from None

    async def send_data(self, data: bytes) -> None:
        """Send `data` in frames of at most MAX_DATA bytes."""
        for start in range(0, len(data), MAX_DATA):
            await self.send(StreamFrame(data=data[start : start + MAX_DATA]))

    async def end(self) -> None:
        """Tell the other side that no more frames follow."""
        await self.send(StreamFrame(end=StreamEnd()))

    async def fail(self, error: PyswarmError) -> None:
        """Send `error` as the last frame."""
        await self.send(StreamFrame(error=StreamError(code=error.code, message=error.message)))

    async def receive(self) -> StreamFrame:
        """Return the next frame. Raises the other side's error, and Unavailable if the connection is lost.

        If this is cancelled, the next call returns the frame.
        """
        if self._reading is None:
            self._reading = asyncio.ensure_future(self._call.read())
            self._reading.add_done_callback(_mark_as_seen)
        try:
            frame = await asyncio.shield(self._reading)  # gRPC ends the whole call if its `read` is cancelled
        except (grpc.RpcError, grpc.aio.BaseError, asyncio.InvalidStateError) as error:
            error.__traceback__ = None  # `_reading` keeps the error, and this cycle would keep the socket open
            raise (error_of(error) if isinstance(error, grpc.aio.AioRpcError) else _lost()) from None
        self._reading = None
        if not isinstance(frame, StreamFrame):
            raise _lost()
        if frame.WhichOneof("body") == "error":
            raise error_with(frame.error.code, frame.error.message)
        return frame

    async def data(self) -> AsyncIterator[bytes]:
        """Yield the data of the other side's frames."""
        async for frame in self:
            yield frame.data

    async def __aiter__(self) -> AsyncIterator[StreamFrame]:
        while (frame := await self.receive()).WhichOneof("body") != "end":
            yield frame


def _mark_as_seen(reading: asyncio.Future[Any]) -> None:
    """Prevent asyncio's warning about an error that nobody waits for any more."""
    if not reading.cancelled():
        reading.exception()


def _lost() -> Unavailable:
    return Unavailable("the connection between the manager and the node was lost")
