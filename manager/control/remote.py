"""Client and server for the leader's control API over gRPC."""

import asyncio
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterator, Sequence
from contextlib import aclosing, contextmanager
from typing import Any, Concatenate

import grpc

from core.errors import (
    MAY_BE_MADE,
    InvalidArgument,
    NoQuorum,
    NotLeader,
    PyswarmError,
    ResourceExhausted,
    Unavailable,
    UnknownOutcome,
    Untrusted,
    Upgrading,
)
from core.formats import FORMAT
from core.model import LogBlock, LogOptions
from core.settings.label_families import quoted
from core.transport.log_messages import read_block, write_block
from core.transport.rpc import error_of, was_answered
from identity.access import Context
from identity.channels import MAX_CALL_SIZE
from manager.control.api import LeaderApi
from manager.control.calls import LEADER_CALLS, LOG_ARGUMENTS, Arguments
from manager.control.retries import NotConnected, Retry, retry_of
from proto import control_pb2 as pb
from proto import dispatcher_pb2
from proto.control_pb2_grpc import ControlStub

_MIB = 1 << 20
_TRY_AGAIN = "; try again in a moment"
_INTERRUPTED = (
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.CANCELLED,
    grpc.StatusCode.UNKNOWN,
)

TIMEOUT = 10.0
"""Seconds until a call times out. Raft writes time out earlier, so that the leader can report their errors."""
_TIMEOUT_PER_MIB = 5.0
"""Further seconds for each MiB of the arguments, because a large release takes long to check and to store."""
_STACK_TIMEOUT = 120.0
"""Replaces TIMEOUT for calls that can change all services of a stack, even if their arguments name none."""
_STACK_CALLS = (LeaderApi.submit_release.__name__, LeaderApi.set_stopped.__name__)
_MAX_ARGUMENTS = MAX_CALL_SIZE - 1024
"""Leaves room for the other fields of the request."""


class RemoteControl:
    """Calls the leader. Errors contain its address, `manager`. Large calls need a channel with CALL_OPTIONS."""

    def __init__(self, channel: grpc.aio.Channel, manager: str) -> None:
        self._stub = ControlStub(channel)
        self._manager = manager

    async def call[**P, T](
        self, method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]], /, *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Make the call `method` of LeaderApi on the leader, and return its result.

        Raises Upgrading if the leader runs another version, and UnknownOutcome if the connection broke after a write
        was sent.
        """
        call = LEADER_CALLS[method.__name__]
        is_read = retry_of(method) is Retry.READ
        arguments = call.arguments.dump(*args, **kwargs)
        if len(arguments) > _MAX_ARGUMENTS:
            raise ResourceExhausted(f"the request is too large: it can have at most {MAX_CALL_SIZE // _MIB} MiB")
        request = pb.CallRequest(format=FORMAT, name=method.__name__, arguments=arguments)
        timeout = _STACK_TIMEOUT if method.__name__ in _STACK_CALLS else TIMEOUT
        timeout += _TIMEOUT_PER_MIB * len(arguments) / _MIB
        try:
            with _detect_closed_channel():
                response = await self._stub.Forward(request, timeout=timeout)
        except (grpc.aio.AioRpcError, _ChannelClosed) as failure:
            error = self._error(failure, _TRY_AGAIN if is_read else "")
            if is_read or _was_not_executed(failure, error):
                raise error from None
            raise UnknownOutcome(f"{error.message}. {MAY_BE_MADE}") from None
        result: T = call.result.read(response)
        return result

    async def logs(
        self, service_refs: Sequence[str], task_refs: Sequence[str], options: LogOptions
    ) -> AsyncGenerator[LogBlock]:
        arguments = LOG_ARGUMENTS.dump(service_refs, task_refs, options)
        messages = self._stub.ForwardLogs(pb.CallRequest(format=FORMAT, name=LOG_ARGUMENTS.name, arguments=arguments))
        try:
            with _detect_closed_channel():
                async for message in messages:
                    yield read_block(message)
        except (grpc.aio.AioRpcError, _ChannelClosed) as failure:
            raise self._error(failure) from None
        finally:
            messages.cancel()

    def _error(self, failure: grpc.aio.AioRpcError | _ChannelClosed, advice: str = _TRY_AGAIN) -> PyswarmError:
        """Return the leader's error, or the reason why there is no response. `advice` is added if the connection was
        lost."""
        lost = Unavailable(f"the connection to the leader, {self._manager}, was lost{advice}")
        if isinstance(failure, _ChannelClosed):
            return lost
        if failure.code() is grpc.StatusCode.UNIMPLEMENTED:
            return Upgrading(
                f"the cluster is being upgraded: the leader, {self._manager}, runs another version of pyswarm and did "
                "not execute this request. Try again in a moment, or finish the upgrade with `pyswarm node upgrade`"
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
    if isinstance(error, NotConnected | Upgrading):
        return True
    return isinstance(failure, grpc.aio.AioRpcError) and was_answered(failure)


def add_control_to_server(control: LeaderApi, server: grpc.aio.Server) -> None:
    """Add a gRPC service that calls `control`. `identity.access` converts errors to gRPC statuses."""

    async def forward(request: pb.CallRequest, context: Context) -> pb.CallValue:
        await _require_own_format(request, context)
        call = LEADER_CALLS.get(request.name)
        if call is None:
            raise InvalidArgument(f"the leader has no control call {quoted(request.name)}")
        arguments = await _load(call.arguments, request.arguments)
        try:
            result = await getattr(control, request.name)(**arguments)
        except NoQuorum:
            # The other managers may have a quorum without this one, so the caller must judge by its own view.
            raise NotLeader from None
        response = pb.CallValue()
        call.result.write(result, response)
        return response

    async def forward_logs(request: pb.CallRequest, context: Context) -> AsyncGenerator[dispatcher_pb2.LogBlock]:
        await _require_own_format(request, context)
        if request.name != LOG_ARGUMENTS.name:
            raise InvalidArgument(f"the leader has no stream {quoted(request.name)}")
        arguments = await _load(LOG_ARGUMENTS, request.arguments)
        async with aclosing(control.logs(**arguments)) as blocks:
            async for block in blocks:
                message = dispatcher_pb2.LogBlock()
                write_block(block, message)
                yield message

    parse = pb.CallRequest.FromString
    handlers: dict[str, Any] = {
        "Forward": grpc.unary_unary_rpc_method_handler(forward, parse, pb.CallValue.SerializeToString),
        "ForwardLogs": grpc.unary_stream_rpc_method_handler(
            forward_logs, parse, dispatcher_pb2.LogBlock.SerializeToString
        ),
    }
    # The generated function would also register each method. For each call of any service, gRPC then waits anew for
    # one task per registered method.
    service = pb.DESCRIPTOR.services_by_name["Control"].full_name
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(service, handlers),))


async def _require_own_format(request: pb.CallRequest, context: Context) -> None:
    """End the call of another version with the status that a leader without this RPC gives."""
    if request.format != FORMAT:
        await context.abort(grpc.StatusCode.UNIMPLEMENTED, f"the leader has the format {FORMAT}, not {request.format}")


async def _load(arguments: Arguments, data: bytes) -> dict[str, Any]:
    """Return the arguments in `data`. Large ones are decoded in a thread, so that the leader's heartbeats go on."""
    if len(data) < _MIB:
        return arguments.load(data)
    return await asyncio.to_thread(arguments.load, data)
