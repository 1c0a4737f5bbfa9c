"""The interfaces of the agent's connection to a manager. Simulations implement them without gRPC."""

from collections.abc import AsyncIterable, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any, Protocol

import grpc

from core.timing import Timeouts
from proto import dispatcher_pb2 as pb


class Stream(Protocol):
    """A grpc.aio stream-stream call."""

    async def write(self, request: pb.AgentMessage) -> None:
        """Return when the connection is open and the message is on its way. The manager may be too busy to read it."""
        ...

    async def read(self) -> Any:
        """Return the next message, or grpc.aio.EOF at the end."""
        ...

    def cancel(self) -> bool: ...


class Dispatcher(Protocol):
    @property
    def is_open(self) -> bool:
        """Whether the connection to the manager is open already."""
        ...

    def Session(self) -> Stream: ...

    def PublishLogs(self, requests: AsyncIterable[pb.PublishLogsRequest]) -> Awaitable[pb.PublishLogsResponse]: ...


class OpenChannel(Protocol):
    def __call__(self, addr: str, *, options: Sequence[tuple[str, int | str]] = ()) -> grpc.aio.Channel: ...


Connect = Callable[[str, Timeouts], AbstractAsyncContextManager[Dispatcher]]
"""Returns a context manager that opens and closes a connection to the manager at `host:port`."""
