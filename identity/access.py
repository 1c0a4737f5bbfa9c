"""Access control: every RPC is checked against its `(access)` option before its handler runs."""

import asyncio
import inspect
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, aclosing, asynccontextmanager
from functools import lru_cache
from typing import Any

import grpc
from google.protobuf import descriptor_pool

from core.clock import SECOND, Clock, WallClock
from core.errors import InvalidArgument, PermissionDenied, PyswarmError, ResourceExhausted, Unauthenticated
from core.transport.rpc import abort
from identity.certificates import Leaf, pem_signed_by, read_leaf
from identity.channels import MAX_CALL_SIZE, MAX_REQUEST_SIZE
from identity.model import NodeIdentity
from proto import access_pb2
from proto.access_pb2 import Access

type Context = grpc.aio.ServicerContext[Any, Any]
type Handler = grpc.RpcMethodHandler[Any, Any]
_FIRST_ANSWER = 5.0
"""Seconds in which a cancelled stream can finish writing its first response."""

Authorize = Callable[[NodeIdentity, Access.ValueType], None]
"""Checks the caller's identity and the method's access option. Raises PermissionDenied to refuse the call."""


def peer_identity(context: Context) -> NodeIdentity:
    """Return the caller's identity. Raises Unauthenticated if the caller has no certificate."""
    return _read_leaf(_peer_certificate(context)).identity


@lru_cache(maxsize=256)
def required_access(method: str) -> Access.ValueType:
    """Return the access option of `method` ("/package.Service/Method"); NOBODY by default."""
    try:
        descriptor = descriptor_pool.Default().FindMethodByName(method.strip("/").replace("/", "."))
    except KeyError:
        return access_pb2.NOBODY
    return descriptor.GetOptions().Extensions[access_pb2.access]


class AccessInterceptor(grpc.aio.ServerInterceptor):
    """Refuses calls that the method's `(access)` option or `authorize` does not allow.

    A stream ends when the caller's certificate expires. A PyswarmError from a handler becomes the call's gRPC status.
    A request is parsed only after the caller was admitted, and only the RPCs for managers accept large requests.
    """

    def __init__(self, authorize: Authorize, clock: Clock | None = None, root: Callable[[], bytes] = bytes) -> None:
        """`root` returns the root certificate (PEM) that must have signed the callers' certificates.

        If it returns an empty value, only TLS checks the signatures.
        """
        self._authorize = authorize
        self._clock = clock or WallClock()
        self._root = root
        self._streams: dict[asyncio.Timeout, Context] = {}
        """Maps the timeouts of open streams to their calls."""
        self._checked_root = b""
        """The root with which `end_outdated_streams` has checked the open streams."""

    def end_outdated_streams(self) -> None:
        """End all streams whose certificate is not signed by the current root.

        If the root is the same as at the last call, do nothing.
        """
        root = self._root()
        if root == self._checked_root:
            return
        self._checked_root = root
        now = asyncio.get_running_loop().time()
        for stream, context in self._streams.items():
            if not stream.expired() and not self._is_signed_by_root(_peer_certificate(context)):
                stream.reschedule(now)

    async def intercept_service(
        self,
        continuation: Callable[[grpc.HandlerCallDetails], Awaitable[Handler | None]],
        handler_call_details: grpc.HandlerCallDetails,
    ) -> Handler | None:
        handler = await continuation(handler_call_details)
        if handler is None:
            return None
        access = required_access(handler_call_details.method)
        is_stream = handler.request_streaming or handler.response_streaming
        max_size = MAX_CALL_SIZE if access == access_pb2.MANAGERS else MAX_REQUEST_SIZE
        if is_stream and access != access_pb2.ANYONE:
            return _wrap(handler, max_size, lambda context: self._admitted_while_valid(context, access))
        return _wrap(handler, max_size, lambda context: self._admitted(context, access))

    @asynccontextmanager
    async def _admitted(self, context: Context, access: Access.ValueType) -> AsyncIterator[None]:
        self._admit(context, access)
        yield

    @asynccontextmanager
    async def _admitted_while_valid(self, context: Context, access: Access.ValueType) -> AsyncIterator[None]:
        expires_at = _read_leaf(self._admit(context, access)).expires_at
        stream = asyncio.timeout((expires_at - self._clock.now()) / SECOND)
        self._streams[stream] = context
        try:
            async with stream:
                yield
        except TimeoutError:
            if not stream.expired():
                raise
            raise _invalid_certificate(expired=self._is_signed_by_root(_peer_certificate(context))) from None
        finally:
            del self._streams[stream]

    def _admit(self, context: Context, access: Access.ValueType) -> bytes:
        """Return the caller's certificate (PEM); empty if the method needs none."""
        if access == access_pb2.ANYONE:
            return b""
        if access == access_pb2.NOBODY:
            raise PermissionDenied("no node may make this call")
        certificate = _peer_certificate(context)
        leaf = _read_leaf(certificate)
        expired = leaf.expires_at <= self._clock.now()
        if expired or not self._is_signed_by_root(certificate):
            raise _invalid_certificate(expired)
        self._authorize(leaf.identity, access)
        return certificate

    def _is_signed_by_root(self, certificate: bytes) -> bool:
        root = self._root()
        return not root or pem_signed_by(certificate, root)


def _invalid_certificate(expired: bool) -> Unauthenticated:
    reason = "has expired" if expired else "is signed by a root that is no longer trusted"
    return Unauthenticated(f"the certificate of this connection {reason}: connect again with a new certificate")


def _read_leaf(certificate: bytes) -> Leaf:
    try:
        return read_leaf(certificate)
    except InvalidArgument as error:
        raise Unauthenticated(error.message) from None


def _peer_certificate(context: Context) -> bytes:
    """Return the caller's certificate (PEM). Raises Unauthenticated if there is none."""
    certificates = list(context.auth_context().get("x509_pem_cert", ()))
    if not certificates:
        raise Unauthenticated("the caller sent no certificate")
    return bytes(certificates[0])


def _wrap(handler: Handler, max_size: int, admitted: Callable[[Context], AbstractAsyncContextManager[None]]) -> Handler:
    make, behaviour = _parts(handler)

    def parse(data: bytes) -> Any:
        if len(data) > max_size:
            raise ResourceExhausted(f"the request has {len(data)} bytes: at most {max_size} are allowed")
        return data if handler.request_deserializer is None else handler.request_deserializer(data)

    def handle(request: Any, context: Context) -> Any:
        return behaviour(request if handler.request_streaming else parse(request), context)

    async def respond_once(request: Any, context: Context) -> Any:
        try:
            async with admitted(context):
                return await handle(request, context)
        except PyswarmError as error:
            await abort(context, error)

    async def respond_many(request: Any, context: Context) -> None:
        try:
            async with admitted(context):
                responses = handle(request, context)
                if not inspect.isasyncgen(responses):
                    await responses  # the handler writes its responses to the context
                    return
                async with aclosing(responses):
                    begun = False
                    async for response in responses:
                        await (context.write(response) if begun else _write_first(context, response))
                        begun = True
                        del response  # free its memory while the stream waits
        except PyswarmError as error:
            await abort(context, error)

    wrapped = respond_many if handler.response_streaming else respond_once
    # gRPC parses a single request before it calls the handler, but those of a stream only when the handler reads them.
    return make(wrapped, parse if handler.request_streaming else None, handler.response_serializer)


async def _write_first(context: Context, response: Any) -> None:
    """Write a stream's first response, even if the stream is cancelled meanwhile.

    gRPC accepts no status before the first write is finished. Without a status, the caller would wait forever.
    """
    writing = asyncio.ensure_future(context.write(response))
    try:
        await asyncio.shield(writing)
    except asyncio.CancelledError:
        await asyncio.wait([writing], timeout=_FIRST_ANSWER)
        writing.cancel()
        raise


def _parts(handler: Any) -> tuple[Callable[..., Handler], Callable[[Any, Context], Any]]:
    """Return gRPC's function that creates handlers of this kind, and the function that `handler` wraps."""
    if handler.request_streaming and handler.response_streaming:
        return grpc.stream_stream_rpc_method_handler, handler.stream_stream
    if handler.request_streaming:
        return grpc.stream_unary_rpc_method_handler, handler.stream_unary
    if handler.response_streaming:
        return grpc.unary_stream_rpc_method_handler, handler.unary_stream
    return grpc.unary_unary_rpc_method_handler, handler.unary_unary
