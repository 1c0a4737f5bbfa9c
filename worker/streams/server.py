"""The node's side of streams to managers."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Any

import grpc

from core.errors import Internal, InvalidArgument, PyswarmError, Unavailable
from core.logs import logger
from core.transport.streams import Stream
from proto.streams_pb2 import StreamFrame, StreamInvitation, StreamRequest, StreamTicket
from proto.streams_pb2_grpc import StreamsStub
from worker.link import OpenChannel
from worker.streams.channels import Channels

Serve = Callable[[Any, Stream], Awaitable[None]]
"""Answers one request. The first argument is the value of the field that is set in StreamRequest.

The call is cancelled when the manager has closed the stream, or the connection is lost. A PyswarmError is sent to the
manager.
"""

log = logger("worker.streams")


class StreamServer:
    """`kinds` maps the names of StreamRequest's fields to functions that serve such requests."""

    def __init__(self, channel: OpenChannel, kinds: Mapping[str, Serve]) -> None:
        self._channels = Channels(channel)
        self._kinds = kinds
        self._open: set[asyncio.Task[None]] = set()

    def accept(self, invitation: StreamInvitation) -> None:
        """Open the stream and serve it in the background. It is independent of the session with the leader."""
        job = asyncio.create_task(self._serve(invitation))
        self._open.add(job)
        job.add_done_callback(self._open.discard)

    def certificate_changed(self) -> None:
        self._channels.renew()

    async def close(self) -> None:
        for job in self._open:
            job.cancel()
        if self._open:
            await asyncio.wait(self._open)
        await self._channels.close()

    async def _serve(self, invitation: StreamInvitation) -> None:
        try:
            async with self._channels.to(invitation.addr) as channel:
                await self._serve_over(channel, invitation)
        except PyswarmError as error:
            log.info("a stream to a manager has failed", manager=invitation.addr, reason=error.message)

    async def _serve_over(self, channel: grpc.aio.Channel, invitation: StreamInvitation) -> None:
        """Raises Unavailable if the connection is lost, and PermissionDenied if the invitation has ended."""
        stub: Any = StreamsStub(channel)
        call = stub.Open()
        stream = Stream(call)
        await stream.send(StreamFrame(ticket=StreamTicket(id=invitation.id, ticket=invitation.ticket)))
        answering = asyncio.create_task(self._respond((await stream.receive()).request, stream))
        call.add_done_callback(lambda _: answering.cancel())
        try:
            code = await call.code()  # the manager ends the call after it has read everything
        finally:
            answering.cancel()
            await asyncio.wait([answering])
        if code is not grpc.StatusCode.OK:
            raise Unavailable("the connection was lost")

    async def _respond(self, request: StreamRequest, stream: Stream) -> None:
        kind = request.WhichOneof("kind")
        with suppress(Unavailable):  # the connection is lost
            try:
                if kind is None:
                    raise InvalidArgument("malformed StreamRequest: it has no kind")
                await self._kinds[kind](getattr(request, kind), stream)
                await stream.end()
            except PyswarmError as error:
                await stream.fail(error)
            except Exception:
                log.exception("a request of a manager has failed")
                await stream.fail(Internal("internal error: see the log of the daemon on the node"))
