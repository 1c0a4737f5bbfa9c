"""Client and server for the leader's control API over gRPC."""

import asyncio
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterator, Sequence
from contextlib import aclosing, contextmanager
from typing import Any

import grpc
from google.protobuf.message import Message

from core.codec import decode, encode
from core.errors import (
    MAY_BE_MADE,
    FailedPrecondition,
    NoQuorum,
    NotLeader,
    PyswarmError,
    Unavailable,
    UnknownOutcome,
    Untrusted,
)
from core.levels import LEVEL
from core.model import LogBlock, LogOptions
from core.transport.log_messages import line_messages, read_block, read_lines, write_block
from core.transport.rpc import error_of, was_answered
from identity.access import Context
from manager.control.api import LeaderApi
from manager.control.calls import LEADER_CALLS, LeaderCalls
from manager.control.forwarding import Call, LeaderCall, NotConnected, P, Retry, T
from proto import control_pb2 as pb
from proto import dispatcher_pb2
from proto.control_pb2_grpc import ControlStub

_TRY_AGAIN = "; try again in a moment"
_INTERRUPTED = (
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.CANCELLED,
    grpc.StatusCode.UNKNOWN,
)

TIMEOUT = 10.0
"""Seconds until a call times out. Raft writes time out earlier, so that the leader can report their errors."""


class RemoteControl(LeaderCalls):
    """Calls the leader. Errors contain its address, `manager`. `level` returns its feature level (core.levels)."""

    def __init__(self, channel: grpc.aio.Channel, manager: str, level: Callable[[], int] = lambda: LEVEL) -> None:
        self._stub = ControlStub(channel)
        self._manager = manager
        self._level = level

    async def forward(self, call: Call[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Raises FailedPrecondition if the leader's version does not support part of the request.

        Raises UnknownOutcome if the connection broke after a write was sent.
        """
        assert isinstance(call, LeaderCall)
        request: Message = call.request(*args, **kwargs)
        try:
            with _detect_closed_channel():
                response: Message = await getattr(self._stub, call.rpc)(request, timeout=TIMEOUT)
        except (grpc.aio.AioRpcError, _ChannelClosed) as failure:
            error = self._error(failure, _TRY_AGAIN if call.retry is Retry.READ else "")
            if call.retry is Retry.READ or _was_not_executed(failure, error):
                raise error from None
            raise UnknownOutcome(f"{error.message}. {MAY_BE_MADE}") from None
        result: T = call.result(response)
        return result

    async def logs(
        self, service_refs: Sequence[str], task_refs: Sequence[str], options: LogOptions
    ) -> AsyncGenerator[LogBlock, None]:
        request = pb.LogsRequest(
            service_refs=service_refs,
            task_refs=task_refs,
            options=encode(options),
            accepts_batches=True,
            accepts_blocks=True,
        )
        messages = self._stub.Logs(request)
        try:
            with _detect_closed_channel():
                async for message in messages:
                    yield _decode_lines(message)
        except (grpc.aio.AioRpcError, _ChannelClosed) as failure:
            raise self._error(failure) from None
        finally:
            messages.cancel()

    def _error(self, failure: "grpc.aio.AioRpcError | _ChannelClosed", advice: str = _TRY_AGAIN) -> PyswarmError:
        """Return the leader's error, or the reason why there is no response. `advice` is added if the connection was
        lost."""
        lost = Unavailable(f"the connection to the leader, {self._manager}, was lost{advice}")
        if isinstance(failure, _ChannelClosed):
            return lost
        if failure.code() is grpc.StatusCode.UNIMPLEMENTED:
            return FailedPrecondition(
                f"the version of pyswarm on the leader, {self._manager}, does not have this feature: update it"
            )
        error = error_of(failure)
        if was_answered(failure) or failure.code() not in _INTERRUPTED:
            return error
        if isinstance(error, Untrusted):
            return NotConnected(f"the leader, {self._manager}: {error.message}")
        if error.message.startswith("failed to connect"):
            return NotConnected(f"the leader, {self._manager}, cannot be reached{_TRY_AGAIN}")
        return lost


class _ChannelClosed(Exception):
    """The channel was closed during the call."""


@contextmanager
def _detect_closed_channel() -> Iterator[None]:
    """Raise _ChannelClosed if the call was cancelled because its channel was closed."""
    try:
        yield
    except asyncio.CancelledError:
        task = asyncio.current_task()
        if task is None or task.cancelling():
            raise
        raise _ChannelClosed from None


def _was_not_executed(failure: Exception, error: PyswarmError) -> bool:
    return isinstance(error, NotConnected) or (isinstance(failure, grpc.aio.AioRpcError) and was_answered(failure))


def add_control_to_server(control: LeaderApi, server: grpc.aio.Server) -> None:
    """Add a gRPC service that calls `control`. `identity.access` converts errors to gRPC statuses."""

    async def logs(request: pb.LogsRequest, context: Context) -> AsyncGenerator[dispatcher_pb2.LogLine, None]:
        options = decode(LogOptions, request.options)
        async with aclosing(control.logs(request.service_refs, request.task_refs, options)) as batches:
            async for batch in batches:
                for message in _encode_lines(batch, request):
                    yield message

    handlers: dict[str, Any] = {
        call.rpc: grpc.unary_unary_rpc_method_handler(
            _handler(control, call.rpc), call.request_type.FromString, call.response_type.SerializeToString
        )
        for call in LEADER_CALLS
    }
    handlers["Logs"] = grpc.unary_stream_rpc_method_handler(
        logs, pb.LogsRequest.FromString, dispatcher_pb2.LogLine.SerializeToString
    )
    # The generated function would also register each method. For each call of any service, gRPC then waits anew for
    # one task per registered method.
    service = pb.DESCRIPTOR.services_by_name["Control"].full_name
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(service, handlers),))


def _encode_lines(block: LogBlock, request: pb.LogsRequest) -> list[dispatcher_pb2.LogLine]:
    """Return the messages for a block, in the newest form that the caller reads."""
    if request.accepts_blocks:
        message = dispatcher_pb2.LogLine()
        write_block(block, message.block)
        return [message]
    first, *others = line_messages(block)
    if not request.accepts_batches:
        return [first, *others]
    first.following.extend(others)
    return [first]


def _decode_lines(message: dispatcher_pb2.LogLine) -> LogBlock:
    return read_block(message.block) if message.HasField("block") else read_lines([message, *message.following])


def _handler(control: LeaderApi, rpc: str) -> Callable[[Message, Context], Coroutine[Any, Any, Message]]:
    calls = [call for call in LEADER_CALLS if call.rpc == rpc]

    async def respond(request: Message, context: Context) -> Message:
        call = next(call for call in calls if call.matches(request))
        try:
            return call.respond(await call.run(control, **call.arguments(request)))
        except NoQuorum:
            # The other managers may have a quorum without this one, so the caller must judge by its own view.
            raise NotLeader from None

    return respond
