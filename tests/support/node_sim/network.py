"""Replaces gRPC's servers and channels. A link can drop the connections of one direction, or those to one port."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Generator, Iterable, Sequence
from functools import partial
from types import SimpleNamespace
from typing import Any, NamedTuple, NoReturn

import grpc

from core.model import Role
from identity.credentials import Credentials
from identity.model import MANAGER_NAME
from tests.support.node_sim.process import Process, ProcessLoop, running

_LATENCY = 0.001
_CONNECT_SECONDS = 2.0
_PING_SECONDS = 4.0
"""After this time, a client gives up a connection whose packets are dropped. The server does not notice it."""
_State = grpc.ChannelConnectivity


class Cut(NamedTuple):
    """The connections that `source` opens to `target` get no response. The port 0 stands for all ports."""

    source: str
    target: str
    port: int = 0


class Network:
    def __init__(self, loop: ProcessLoop) -> None:
        self.loop = loop
        self.servers: dict[str, Server] = {}
        self.calls: dict[Call, None] = {}
        self._cuts: set[Cut] = set()
        self._off: set[str] = set()
        self._dropped_method = ""

    def set_cuts(self, cuts: Iterable[Cut]) -> None:
        self._cuts = set(cuts)
        self._check_calls()

    def set_power(self, ip: str, is_on: bool) -> None:
        self._off = self._off - {ip} if is_on else self._off | {ip}
        self._check_calls()

    def drop_calls(self, method: str) -> None:
        """Drop the messages of one RPC between different hosts."""
        self._dropped_method = method
        self._check_calls()

    def passes(self, source: str, addr: str, method: str | None = None) -> bool:
        target, _, port = addr.partition(":")
        if method == self._dropped_method and source != target:
            return False
        is_cut = (source, target, 0) in self._cuts or (source, target, int(port)) in self._cuts
        return not is_cut and source not in self._off and target not in self._off

    def close_sockets(self, process: Process) -> None:
        self.servers = {addr: server for addr, server in self.servers.items() if server.process is not process}
        for call in list(self.calls):
            if call.client is process:
                call.cancel()
            elif call.server is not None and call.server.process is process:
                call.reset()

    def _check_calls(self) -> None:
        for call in list(self.calls):
            call.check_link(_PING_SECONDS)


class Server:
    def __init__(self, network: Network, interceptors: Sequence[Any] = (), **_: object) -> None:
        self.process = running()
        self._network = network
        self._interceptors = interceptors
        self._services: list[grpc.GenericRpcHandler] = []

    def add_generic_rpc_handlers(self, services: Iterable[grpc.GenericRpcHandler]) -> None:
        self._services += services

    def add_registered_method_handlers(self, *_: object) -> None:
        """Do nothing: the generic handlers have the same methods."""

    def add_secure_port(self, address: str, credentials: Credentials) -> None:
        self._address, self._credentials = address, credentials

    async def start(self) -> None:
        assert self._address not in self._network.servers, f"two servers listen on {self._address}"
        self._network.servers[self._address] = self

    async def stop(self, grace: float | None) -> None:
        if self._network.servers.get(self._address) is self:
            del self._network.servers[self._address]
        for call in [call for call in self._network.calls if call.server is self]:
            call.reset()

    def has_name(self, name: str) -> bool:
        identity = self._credentials.identity
        return name == identity.node_id or (name == MANAGER_NAME and identity.role is Role.MANAGER)

    async def handler_of(self, method: str) -> Any:
        async def find(details: Any) -> Any:
            return next(filter(None, (service.service(details) for service in self._services)), None)

        for interceptor in reversed(self._interceptors):
            find = partial(interceptor.intercept_service, find)
        return await find(SimpleNamespace(method=method, invocation_metadata=()))


class Channel:
    def __init__(self, network: Network, credentials: Credentials, addr: str, server_name: str) -> None:
        self.network = network
        self.process = running()
        self.certificate = credentials.bundle.certificate
        self.addr = addr
        self._server_name = server_name

    def server(self) -> Server | None:
        """Return the server, unless its port is closed or TLS would refuse it."""
        server = self.network.servers.get(self.addr)
        return server if server is not None and server.has_name(self._server_name) else None

    def get_state(self, try_to_connect: bool = False) -> grpc.ChannelConnectivity:
        if not self.network.passes(self.process.ip, self.addr):
            return _State.CONNECTING
        return _State.READY if self.server() is not None else _State.TRANSIENT_FAILURE

    async def wait_for_state_change(self, state: grpc.ChannelConnectivity) -> None:
        await asyncio.sleep(1.0)  # the kernel repeats a connection attempt after this time

    def _method(self, method: str, request_serializer: Any, response_deserializer: Any, **_: object) -> Any:
        return partial(Call, self, method, request_serializer, response_deserializer)

    unary_unary = unary_stream = stream_unary = stream_stream = _method

    async def close(self) -> None:
        for call in [call for call in self.network.calls if call.channel is self]:
            call.cancel()

    async def __aenter__(self) -> Channel:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class Call:
    """The client's side of a call."""

    def __init__(
        self, channel: Channel, method: str, encode: Any, decode: Any, request: Any = None, timeout: float | None = None
    ) -> None:
        self.channel = channel
        self.client = channel.process
        self.server: Server | None = None
        self._network, self._loop = channel.network, channel.network.loop
        self._method, self._encode, self._decode = method, encode, decode
        self._requests: asyncio.Queue[bytes | None] = asyncio.Queue()
        self._responses: asyncio.Queue[Any] = asyncio.Queue()
        self._has_metadata = asyncio.Event()
        self._has_ended = False
        self._handling: asyncio.Task[None] | None = None
        self._delayed: deque[Callable[[], None]] | None = None
        """The packets that wait while the link drops them."""
        self._network.calls[self] = None
        self.check_link(_CONNECT_SECONDS)
        self.transmit(self._accept)
        if timeout is not None:
            self._loop.call_later(timeout, self._end, _error(grpc.StatusCode.DEADLINE_EXCEEDED, "deadline exceeded"))
        if hasattr(request, "SerializeToString"):
            self.transmit(partial(self._requests.put_nowait, encode(request)))
        elif request is not None:
            self._loop.create_task(self._write_all(request))

    async def write(self, request: Any) -> None:
        if self._has_ended:
            raise asyncio.InvalidStateError("RPC already finished.")
        self.transmit(partial(self._requests.put_nowait, self._encode(request)))

    async def initial_metadata(self) -> None:
        await self._has_metadata.wait()

    async def read(self) -> Any:
        response = await self._responses.get()
        if isinstance(response, bytes):
            return self._decode(response)
        self._responses.put_nowait(response)
        if isinstance(response, BaseException):
            raise response
        return response

    def __await__(self) -> Generator[Any, None, Any]:
        return self.read().__await__()

    def cancel(self) -> bool:
        self._end(asyncio.CancelledError())
        return True

    def reset(self) -> None:
        self._cancel_handler()
        self.transmit(partial(self._end, _error(grpc.StatusCode.UNAVAILABLE, "connection reset")))

    def check_link(self, timeout: float) -> None:
        passes = self._network.passes(self.client.ip, self.channel.addr, self._method)
        if not passes and self._delayed is None:
            delayed = self._delayed = deque()
            self._loop.call_outside(timeout, lambda: self._give_up() if self._delayed is delayed else None)
        elif passes and self._delayed is not None:
            delayed, self._delayed = self._delayed, None
            for arrive in delayed:
                self.transmit(arrive)

    def transmit(self, arrive: Callable[[], None]) -> None:
        if self._delayed is None:
            self._loop.call_outside(_LATENCY, arrive)
        else:
            self._delayed.append(arrive)

    def respond(self, data: bytes | None) -> None:
        """Take a response, or only the initial metadata."""
        self._has_metadata.set()
        if data is not None and not self._has_ended:
            self._responses.put_nowait(data)

    async def _write_all(self, requests: AsyncIterator[Any]) -> None:
        async for request in requests:
            self.transmit(partial(self._requests.put_nowait, self._encode(request)))
        self.transmit(partial(self._requests.put_nowait, None))

    def _give_up(self) -> None:
        self._end(_error(grpc.StatusCode.UNAVAILABLE, "connection timed out"))

    def _end(self, result: object) -> None:
        if not self._has_ended:
            self._has_ended = True
            self._has_metadata.set()
            self._responses.put_nowait(result)
            self.transmit(self._cancel_handler)
            if self._handling is None:
                self._network.calls.pop(self, None)

    def _cancel_handler(self) -> None:
        if self._has_ended:
            self._network.calls.pop(self, None)
        if self._handling is not None:
            self._handling.cancel()

    def _accept(self) -> None:
        self.server = self.channel.server()
        if self.server is None:
            self._end(_error(grpc.StatusCode.UNAVAILABLE, "connection refused"))
        elif not self._has_ended:
            self._handling = self.server.process.spawn(self._handle(self.server))

    async def _handle(self, server: Server) -> None:
        handler = await server.handler_of(self._method)
        context = _Context(self, handler.response_serializer or bytes)
        requests = _Requests(self._requests.get, handler.request_deserializer or bytes)
        serve = handler.stream_stream or handler.stream_unary or handler.unary_stream or handler.unary_unary
        result: object = grpc.aio.EOF
        try:
            response = await serve(requests if handler.request_streaming else await anext(requests), context)
            if response is not None:
                await context.write(response)
        except _Aborted as aborted:
            result = aborted.args[0]
        self.transmit(partial(self._end, result))


class _Requests:
    def __init__(self, take: Callable[[], Awaitable[bytes | None]], decode: Callable[[bytes], Any]) -> None:
        self._take, self._decode = take, decode

    def __aiter__(self) -> _Requests:
        return self

    async def __anext__(self) -> Any:
        data = await self._take()
        if data is None:
            raise StopAsyncIteration
        return self._decode(data)


class _Aborted(grpc.aio.AbortError):
    pass


class _Context:
    """The server's side of a call."""

    def __init__(self, call: Call, encode: Callable[[Any], bytes]) -> None:
        self._call = call
        self._encode = encode

    def peer(self) -> str:
        return f"ipv4:{self._call.client.ip}:1"

    def auth_context(self) -> dict[str, list[bytes]]:
        return {"x509_pem_cert": [self._call.channel.certificate]}

    async def send_initial_metadata(self, metadata: object) -> None:
        self._call.transmit(partial(self._call.respond, None))

    async def write(self, response: Any) -> None:
        self._call.transmit(partial(self._call.respond, self._encode(response)))

    async def abort(self, code: grpc.StatusCode, details: str, trailing_metadata: Sequence[Any] = ()) -> NoReturn:
        raise _Aborted(_error(code, details, trailing_metadata))


def _error(code: grpc.StatusCode, details: str, metadata: Sequence[Any] = ()) -> grpc.aio.AioRpcError:
    return grpc.aio.AioRpcError(code, grpc.aio.Metadata(), grpc.aio.Metadata(*metadata), details)
