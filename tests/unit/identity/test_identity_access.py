"""Tests `AccessInterceptor` with a real gRPC server.

gRPC has four kinds of call: the request and the response can each be one message or a stream.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Any

import grpc
import pytest

from core.clock import SECOND
from core.errors import NotFound, NotLeader, PermissionDenied, PyswarmError, Unauthenticated
from core.model import Role
from core.transport.rpc import error_of
from identity import access
from identity.access import AccessInterceptor, peer_identity, required_access
from identity.channels import CALL_OPTIONS, MAX_REQUEST_SIZE
from identity.credentials import Credentials
from identity.model import NodeIdentity
from proto import access_pb2
from tests.support.data.certificates import EverythingServed, Issuer, Method, all_methods, call, serving
from tests.support.fakes.clock import ManualClock

KINDS = {method.streams: method for method in all_methods() if required_access(method.path) == access_pb2.MEMBERS} | {
    method.streams: method for method in all_methods() if required_access(method.path) == access_pb2.MANAGERS
}


def allow_all(identity: NodeIdentity, access: access_pb2.Access.ValueType) -> None:
    """Allow every call."""


def refuse_all(identity: NodeIdentity, access: access_pb2.Access.ValueType) -> None:
    raise PermissionDenied(f"refused: {identity.node_id}")


def test_all_four_kinds_of_call_are_tried() -> None:
    assert len(KINDS) == 4


def test_every_rpc_has_an_access_option() -> None:
    for method in all_methods():
        assert required_access(method.path) != access_pb2.NOBODY, method.path


def test_only_bootstrapping_is_open_to_anyone() -> None:
    open_to_all = {method.path for method in all_methods() if required_access(method.path) == access_pb2.ANYONE}
    assert open_to_all == {
        f"/pyswarm.v1.Bootstrap/{name}" for name in ("GetRootCA", "IssueCertificate", "ReplaceCertificate")
    }


@pytest.mark.parametrize("method", KINDS.values(), ids=lambda method: method.path)
async def test_each_kind_of_call_is_allowed_or_refused(method: Method) -> None:
    issuer, clock = Issuer(), ManualClock()
    server, caller = issuer.credentials(role=Role.MANAGER), issuer.credentials("b" * 25)
    for authorize, reached in ((allow_all, [method.path]), (refuse_all, [])):
        everything = EverythingServed()
        interceptor = AccessInterceptor(authorize, clock)
        async with (
            serving(server.server_credentials(), everything, interceptor) as address,
            caller.channel(address) as channel,
        ):
            if reached:
                await call(channel, method)
            else:
                with pytest.raises(PermissionDenied, match="refused: bbbbb"):
                    await call(channel, method)
        assert everything.reached == reached


@pytest.mark.parametrize(
    "path", ["/pyswarm.v1.Unknown/Of", "/pyswarm.v1.Control/Unknown", "/grpc.health.v1.Health/Check"]
)
async def test_method_without_an_access_option_is_refused_to_everyone(path: str) -> None:
    issuer = Issuer()
    server, everything = issuer.credentials(role=Role.MANAGER), EverythingServed()
    async with (
        serving(server.server_credentials(), everything, AccessInterceptor(allow_all)) as address,
        issuer.credentials(role=Role.MANAGER).channel(address) as channel,
    ):
        with pytest.raises(grpc.aio.AioRpcError) as refusal:
            await channel.unary_unary(path)(b"", timeout=30)
    assert refusal.value.code() is grpc.StatusCode.PERMISSION_DENIED
    assert everything.reached == []


@pytest.mark.parametrize("method", KINDS.values(), ids=lambda method: method.path)
async def test_a_certificate_that_expires_on_an_open_connection_is_refused(method: Method) -> None:
    issuer, clock = Issuer(), ManualClock()
    caller = issuer.credentials()
    everything = EverythingServed()
    async with (
        serving(
            issuer.credentials(role=Role.MANAGER).server_credentials(), everything, AccessInterceptor(allow_all, clock)
        ) as address,
        caller.channel(address) as channel,
    ):
        await call(channel, method)
        clock.advance(caller.expires_at - clock.now())
        with pytest.raises(Unauthenticated, match="expired"):
            await call(channel, method)
    assert everything.reached == [method.path]


@pytest.mark.parametrize(
    ("path", "code"),
    [
        ("/pyswarm.v1.Control/Forward", grpc.StatusCode.OK),
        ("/pyswarm.v1.NodeCA/RenewCertificate", grpc.StatusCode.RESOURCE_EXHAUSTED),
        ("/pyswarm.v1.Dispatcher/Session", grpc.StatusCode.RESOURCE_EXHAUSTED),
    ],
)
async def test_only_rpcs_for_managers_accept_large_requests(path: str, code: grpc.StatusCode) -> None:
    is_stream = path.endswith("/Session")

    async def respond(request: Any, context: Any) -> bytes:
        if is_stream:
            await context.read()
        return b""

    class Reading(grpc.GenericRpcHandler):
        def service(self, details: grpc.HandlerCallDetails) -> Any:
            return (grpc.stream_unary_rpc_method_handler if is_stream else grpc.unary_unary_rpc_method_handler)(respond)

    manager, large = Issuer().credentials(role=Role.MANAGER), bytes(MAX_REQUEST_SIZE + 1)
    async with (
        serving(manager.server_credentials(), Reading(), AccessInterceptor(allow_all)) as address,
        manager.channel(address, options=CALL_OPTIONS) as channel,
    ):
        sent = channel.stream_unary(path)() if is_stream else channel.unary_unary(path)(large)
        if is_stream:
            await sent.write(large)
        assert await sent.code() is code


async def test_request_of_a_refused_caller_is_not_parsed() -> None:
    parsed: list[bytes] = []

    async def respond(request: Any, context: Any) -> bytes:
        return b""

    handlers = {"Forward": grpc.unary_unary_rpc_method_handler(respond, parsed.append)}
    service = grpc.method_handlers_generic_handler("pyswarm.v1.Control", handlers)
    manager = Issuer().credentials(role=Role.MANAGER)
    for authorize, expected in ((refuse_all, []), (allow_all, [b"x"])):
        async with (
            serving(manager.server_credentials(), service, AccessInterceptor(authorize)) as address,
            manager.channel(address) as channel,
        ):
            await channel.unary_unary("/pyswarm.v1.Control/Forward")(b"x").code()
        assert parsed == expected


class OpenStream(grpc.GenericRpcHandler):
    """Sends one response and keeps the stream open."""

    def service(self, details: grpc.HandlerCallDetails) -> Any:
        async def answers(request: Any, context: Any) -> AsyncIterator[bytes]:
            yield b"first"
            await asyncio.Event().wait()

        if details.method.endswith("/ForwardLogs"):
            return grpc.unary_stream_rpc_method_handler(answers)
        return grpc.stream_stream_rpc_method_handler(answers)


async def _open(channel: grpc.aio.Channel, path: str) -> Any:
    """Return a call that has received its first response.

    The call sends no data. If the server refused a call while the client was writing, gRPC would lose the status.
    """
    stream: Any = channel.unary_stream(path)(b"") if path.endswith("/ForwardLogs") else channel.stream_stream(path)()
    assert await stream.read() == b"first"
    return stream


STREAMS = ("/pyswarm.v1.Control/ForwardLogs", "/pyswarm.v1.Dispatcher/Session", "/pyswarm.v1.Raft/Exchange")


@pytest.mark.parametrize("path", STREAMS)
async def test_CA_05_a_stream_ends_when_its_certificate_expires(path: str) -> None:
    issuer = Issuer()
    caller = issuer.credentials()
    almost = ManualClock(caller.expires_at - SECOND // 5)
    server = issuer.credentials(role=Role.MANAGER).server_credentials()
    async with (
        serving(server, OpenStream(), AccessInterceptor(allow_all, almost)) as address,
        caller.channel(address) as channel,
    ):
        stream = await _open(channel, path)
        with pytest.raises(grpc.aio.AioRpcError) as end:
            await stream.read()
    assert isinstance(error_of(end.value), Unauthenticated)
    assert "has expired" in error_of(end.value).message


@pytest.mark.parametrize("path", STREAMS)
async def test_CA_06_only_certificates_of_the_old_root_are_refused(path: str) -> None:
    """Both connections were opened while both roots were trusted."""
    old = Issuer()
    new = Issuer(old.cluster_id)
    root = b""
    interceptor = AccessInterceptor(allow_all, root=lambda: root)
    served = new.credentials(role=Role.MANAGER).bundle
    server = Credentials(served.key, served.certificate, old.root + new.root)
    async with serving(server.server_credentials(), OpenStream(), interceptor) as address:
        channels = []
        for issuer in (old, new):
            shown = issuer.credentials().bundle
            channels.append(Credentials(shown.key, shown.certificate, old.root + new.root).channel(address))
        outdated, current = channels
        old_stream, new_stream = await _open(outdated, path), await _open(current, path)
        root = new.root
        interceptor.end_outdated_streams()
        with pytest.raises(grpc.aio.AioRpcError) as end:
            await old_stream.read()
        with pytest.raises(grpc.aio.AioRpcError) as refusal:
            await _open(outdated, path)
        for failure in (end, refusal):
            assert isinstance(error_of(failure.value), Unauthenticated)
            assert "no longer trusted" in error_of(failure.value).message
        assert not new_stream.done()
        await _open(current, path)
        for channel in channels:
            await channel.close()


async def test_changes_of_the_cluster_that_keep_its_root_check_no_certificates(monkeypatch) -> None:
    """With 10,000 agents, the checks would occupy the manager for seconds."""
    issuer = Issuer()
    interceptor = AccessInterceptor(allow_all, root=lambda: issuer.root)
    server = issuer.credentials(role=Role.MANAGER).server_credentials()
    checks = []
    monkeypatch.setattr(access, "pem_signed_by", lambda *certificates: checks.append(certificates) or True)
    async with serving(server, OpenStream(), interceptor) as address, issuer.credentials().channel(address) as channel:
        await _open(channel, STREAMS[0])
        interceptor.end_outdated_streams()
        before = len(checks)
        interceptor.end_outdated_streams()
        assert len(checks) == before == 2, "one check when the stream begins, and one in the first call"


class LargeResponse(grpc.GenericRpcHandler):
    """Sends a first response that is larger than gRPC's buffers, so gRPC waits until the caller reads."""

    def __init__(self) -> None:
        self.started = asyncio.Event()
        self.ended = asyncio.Event()

    def service(self, details: grpc.HandlerCallDetails) -> Any:
        async def answers(request: Any, context: Any) -> AsyncIterator[bytes]:
            self.started.set()
            try:
                yield bytes(16 << 20)
                await asyncio.Event().wait()
            finally:
                self.ended.set()

        return grpc.stream_stream_rpc_method_handler(answers)


@asynccontextmanager
async def stream_ended_during_its_first_response() -> AsyncIterator[tuple[Any, LargeResponse]]:
    """Yield a stream and its handler. The server ends the stream before the first response is sent completely."""
    old = Issuer()
    new = Issuer(old.cluster_id)
    root = b""
    interceptor = AccessInterceptor(allow_all, root=lambda: root)
    handler = LargeResponse()
    async with (
        serving(old.credentials(role=Role.MANAGER).server_credentials(), handler, interceptor) as address,
        old.credentials().channel(address) as channel,
        asyncio.timeout(30),
    ):
        stream: Any = channel.stream_stream("/pyswarm.v1.Dispatcher/Session")()
        await handler.started.wait()
        root = new.root
        interceptor.end_outdated_streams()
        yield stream, handler
        stream.cancel()


async def test_CA_06_caller_gets_the_status_of_a_stream_that_ends_early() -> None:
    async with stream_ended_during_its_first_response() as (stream, _):
        assert len(await stream.read()) == 16 << 20
        with pytest.raises(grpc.aio.AioRpcError) as end:
            await stream.read()
    assert isinstance(error_of(end.value), Unauthenticated)


async def test_CA_06_stream_ends_even_if_the_caller_does_not_read(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(access, "_FIRST_ANSWER", 0.05)
    async with stream_ended_during_its_first_response() as (_, handler):
        await handler.ended.wait()


class Failing(grpc.GenericRpcHandler):
    """Raises `error`: in unary calls at once, in streams after the first response."""

    def __init__(self, error: PyswarmError) -> None:
        self._error = error

    def service(self, details: grpc.HandlerCallDetails) -> Any:
        async def once(request: Any, context: Any) -> bytes:
            raise self._error

        async def generated(request: Any, context: Any) -> AsyncIterator[bytes]:
            yield b"first"
            raise self._error

        async def written(request: Any, context: Any) -> None:
            await context.write(peer_identity(context).node_id.encode())
            raise self._error

        if details.method.endswith("/ForwardLogs"):
            return grpc.unary_stream_rpc_method_handler(generated)
        if details.method.endswith("/Exchange"):
            return grpc.stream_stream_rpc_method_handler(written)
        return grpc.unary_unary_rpc_method_handler(once)


@pytest.mark.parametrize("error", [NotFound("no such thing"), NotLeader("two:2377")])
async def test_handler_error_becomes_the_status_of_the_call(error: PyswarmError) -> None:
    issuer = Issuer()
    caller = issuer.credentials("b" * 25)
    async with (
        serving(
            issuer.credentials(role=Role.MANAGER).server_credentials(), Failing(error), AccessInterceptor(allow_all)
        ) as address,
        caller.channel(address) as channel,
    ):
        for name in ("/Forward", "/ForwardLogs", "/Exchange"):
            method = next(method for method in all_methods() if method.path.endswith(name))
            with pytest.raises(type(error), match=error.message):
                await call(channel, method)
        responses = [
            response async for response in _until_error(channel.unary_stream("/pyswarm.v1.Control/ForwardLogs")(b""))
        ]
        written = [
            response async for response in _until_error(channel.stream_stream("/pyswarm.v1.Raft/Exchange")(iter([b""])))
        ]
    assert responses == [b"first"]
    assert written == [b"b" * 25]


async def _until_error(responses: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """Yield the responses that arrive before the call fails."""
    with suppress(grpc.aio.AioRpcError):
        async for response in responses:
            yield response


async def test_caller_without_a_certificate_is_refused() -> None:
    issuer = Issuer()
    method = next(method for method in all_methods() if method.path.endswith("/Probe"))
    everything = EverythingServed()
    open_to_all = issuer.credentials(role=Role.MANAGER).bootstrap_server_credentials()
    options = [("grpc.ssl_target_name_override", "swarm-manager")]
    async with (
        serving(open_to_all, everything, AccessInterceptor(allow_all)) as address,
        grpc.aio.secure_channel(address, grpc.ssl_channel_credentials(issuer.root), options=options) as channel,
    ):
        with pytest.raises(Unauthenticated, match="no certificate"):
            await call(channel, method)
    assert everything.reached == []
