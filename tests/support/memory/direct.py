"""Connects agents to a manager in the same process, without network and serialization."""

import asyncio
from collections.abc import AsyncIterable, AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from typing import Any

from core.errors import PyswarmError, Unavailable
from core.timing import Timeouts
from identity.credentials import Credentials
from manager.dispatcher import DispatcherServicer
from proto import dispatcher_pb2 as pb
from worker.link import Connect

Message = pb.AgentMessage | pb.DispatcherMessage
Start = Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]]


def connect_directly(servicer: DispatcherServicer, credentials: Credentials) -> Connect:
    """Return a connect function for an agent. It ignores the address and calls `servicer` directly."""

    @asynccontextmanager
    async def connect(addr: str, timeouts: Timeouts) -> AsyncIterator[_Stub]:
        yield _Stub(servicer, credentials.bundle.certificate)

    return connect


class _Stub:
    def __init__(self, servicer: DispatcherServicer, certificate: bytes) -> None:
        self._servicer = servicer
        self._certificate = certificate

    is_open = False

    def Session(self) -> DirectStream:
        return DirectStream(self._servicer, self._certificate)

    async def PublishLogs(self, requests: AsyncIterable[pb.PublishLogsRequest]) -> pb.PublishLogsResponse:
        raise Unavailable("this connection has no logs")


class DirectStream:
    """A session's stream. `start` runs the manager's side as an asyncio task. `on_message` gets each message."""

    def __init__(
        self,
        servicer: DispatcherServicer,
        certificate: bytes,
        start: Start = asyncio.create_task,
        on_message: Callable[[Message], None] = lambda message: None,
    ) -> None:
        self._on_message = on_message
        self._requests: asyncio.Queue[pb.AgentMessage] = asyncio.Queue()
        self._responses: asyncio.Queue[pb.DispatcherMessage | BaseException] = asyncio.Queue(1)
        self._handler = start(self._serve(servicer.Session(self._received(), _Context(certificate))))

    async def write(self, request: pb.AgentMessage) -> None:
        self._requests.put_nowait(request)

    async def read(self) -> Any:
        response = await self._responses.get()
        if isinstance(response, BaseException):
            raise response
        return response

    def cancel(self) -> bool:
        self.fail(asyncio.CancelledError())
        return self._handler.cancel()

    def fail(self, error: BaseException) -> None:
        """Make the agent's next `read` raise `error`. Discard a response that the agent has not read."""
        if not self._responses.empty():
            self._responses.get_nowait()
        self._responses.put_nowait(error)

    async def _received(self) -> AsyncIterator[pb.AgentMessage]:
        while True:
            message = await self._requests.get()
            self._on_message(message)
            await asyncio.sleep(0)  # as with gRPC, other sessions have their turn between two messages
            yield message

    async def _serve(self, responses: AsyncIterator[pb.DispatcherMessage]) -> None:
        try:
            async for response in responses:
                self._on_message(response)
                await self._responses.put(response)
            await self._responses.put(Unavailable("the session was closed"))
        except PyswarmError as error:
            await self._responses.put(error)


class _Context:
    """The part of a gRPC context that identifies the caller."""

    def __init__(self, certificate: bytes) -> None:
        self._certificate = certificate

    def peer(self) -> str:
        return "ipv4:127.0.0.1:1"

    def auth_context(self) -> dict[str, list[bytes]]:
        return {"x509_pem_cert": [self._certificate]}
