"""The raw stream between this daemon and a command in one of its engine's containers.

The engine hides two kinds of loss:

- It takes a closed connection for the end of the input, so `psql` would commit half of a dump. Therefore the command
  is killed before the connection closes.
- It drops the output that is unread two seconds after the command's end. Therefore the rest is read at once then.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Mapping
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from typing import Any, NamedTuple

import aiohttp

from core.errors import Unavailable
from core.logs import logger
from core.transport.hijack import Connection, take_over
from core.transport.streams import MAX_DATA
from worker.engine_calls.container_processes import Session, is_alive, session_of
from worker.engine_calls.local_engine import LocalEngine

_POLL_SECONDS = 0.1
_ENGINE_SECONDS = 30.0
"""How long a cut stream stays open while the engine has not yet named the command's process."""
_BLOCKED_SECONDS = 0.5
"""The engine describes an ended command only after its output was read. A response that takes so long suggests this."""
_ENGINE_BUFFERS = 4 << 20
"""More than the bytes of output that an engine can hold."""


log = logger("node.exec")


class _Description(NamedTuple):
    """The engine's description of a command, or of the first process of a container."""

    container_id: str
    pid: int
    has_ended: bool
    has_input_pipe: bool
    has_output_pipe: bool


class _Process(NamedTuple):
    description: _Description
    session: Session


class CommandStream:
    """Sends input and receives output, with the same methods as a `Stream` to another node.

    At `inspect_path`, the engine describes the command. Without it, the command is neither watched nor killed.
    """

    def __init__(self, engine: LocalEngine, connection: Connection, inspect_path: str | None) -> None:
        self._reader, self._writer = connection
        self._output = _OutputBuffer()
        self._has_sent_data = False
        self._has_sent_end = False
        self._is_complete = False
        self._finding = asyncio.create_task(self._find_process(engine, inspect_path))
        self._tasks = (self._finding, asyncio.create_task(self._read()), asyncio.create_task(self._watch_process()))

    async def send_data(self, data: bytes) -> None:
        """Write to the command's input. Drop the data if the engine has closed the connection."""
        self._has_sent_data = True
        if not self._writer.is_closing():
            with suppress(OSError):
                self._writer.write(data)
                await self._writer.drain()

    async def end(self) -> None:
        """Tell the command that its input is complete."""
        self._has_sent_end = True
        if not self._writer.is_closing():
            with suppress(OSError):
                self._writer.write_eof()

    async def data(self) -> AsyncIterator[bytes]:
        """Yield the output. Raises Unavailable if it ends before the command does."""
        while data := await self._output.get():
            yield data
        process = self._finding.result() if self._finding.done() else None
        if process is not None and process.description.has_output_pipe and is_alive(process.description.pid):
            raise Unavailable("the node has lost its connection to the container")
        self._is_complete = True

    async def close(self) -> None:
        """Close the connection. First kill the command if it may have got only a part of its input."""
        # Even after its end was sent, the engine drops the input that it still holds.
        is_input_empty = self._has_sent_end and not self._has_sent_data
        try:
            if not self._is_complete and not is_input_empty:
                await _despite_cancellation(self._kill())
        finally:
            self._writer.transport.abort()
            for task in self._tasks:
                task.cancel()

    async def _kill(self) -> None:
        await asyncio.wait([self._finding], timeout=_ENGINE_SECONDS)
        if not self._finding.done():
            log.warning("the input of a command was cut, but the engine has not named its process")
            return
        process = self._finding.result()
        if process is not None and process.description.has_input_pipe:
            log.info("killing a command, because its input was cut", container=process.session.container_id)
            process.session.kill()

    async def _read(self) -> None:
        while data := await self._reader.read(MAX_DATA):
            await self._output.put(data)
        await self._output.put(b"")

    async def _watch_process(self) -> None:
        """Make room for the rest of the output when the command has ended."""
        process = await self._finding
        while process is not None and is_alive(process.description.pid):  # noqa: ASYNC110 - it is not our child
            await asyncio.sleep(_POLL_SECONDS)
        self._output.enlarge_to(2 * _ENGINE_BUFFERS)  # `_find_process` may have filled one half

    async def _find_process(self, engine: LocalEngine, path: str | None) -> _Process | None:
        """Wait until the command has started, and return its process. Return None if it has ended."""
        if path is None:
            return None
        while True:
            await asyncio.sleep(_POLL_SECONDS)  # short commands need no call
            unblock = asyncio.get_running_loop().call_later(_BLOCKED_SECONDS, self._output.enlarge_to, _ENGINE_BUFFERS)
            try:
                details = await engine.inspect(path, _ENGINE_SECONDS)
            except Unavailable:
                continue
            finally:
                unblock.cancel()
            if not details:
                return None
            description = _read_container(details) if "State" in details else _read_exec(details)
            if description.has_ended:
                return None
            if description.pid:
                session = session_of(description.pid, description.container_id)
                return None if session is None else _Process(description, session)


@asynccontextmanager
async def open_command(
    engine: LocalEngine, request: AbstractAsyncContextManager[aiohttp.ClientResponse], inspect_path: str | None
) -> AsyncIterator[tuple[aiohttp.ClientResponse, CommandStream | None]]:
    """Make a request for a raw stream. Yield the response and the stream, which is None if the engine sends none."""
    async with AsyncExitStack() as stack:

        async def start() -> tuple[aiohttp.ClientResponse, CommandStream | None]:
            response = await stack.enter_async_context(request)
            if response.status != 101 or response.connection is None or response.connection.transport is None:
                return response, None
            connection = take_over(response.connection.transport, response.connection.protocol, is_client=True)
            command = CommandStream(engine, connection, inspect_path)
            stack.push_async_callback(command.close)
            return response, command

        # After a cancelled request, the engine would start the command with an empty input.
        yield await _despite_cancellation(start())


async def _despite_cancellation[T](work: Awaitable[T]) -> T:
    """Return the result of `work`. A cancellation takes effect when it has ended, or after _ENGINE_SECONDS."""
    running = asyncio.ensure_future(work)
    try:
        return await asyncio.shield(running)
    except asyncio.CancelledError:
        deadline = asyncio.get_running_loop().call_later(_ENGINE_SECONDS, running.cancel)
        while not running.done():
            with suppress(asyncio.CancelledError):
                await asyncio.wait([running])
        deadline.cancel()
        raise


def _read_exec(details: Mapping[str, Any]) -> _Description:
    has_terminal = details["ProcessConfig"]["tty"]
    return _Description(
        container_id=details["ContainerID"],
        pid=details["Pid"],
        has_ended=not details["Running"] and details["ExitCode"] is not None,
        has_input_pipe=details["OpenStdin"] and not has_terminal,
        has_output_pipe=details["OpenStdout"] and not has_terminal,
    )


def _read_container(details: Mapping[str, Any]) -> _Description:
    state = details["State"]
    has_terminal = details["Config"]["Tty"]
    return _Description(
        container_id=details["Id"],
        pid=state["Pid"] if state["Running"] else 0,
        has_ended=not state["Running"] and state["Status"] != "created",
        has_input_pipe=not has_terminal,
        has_output_pipe=not has_terminal,
    )


class _OutputBuffer:
    """A queue with a limit in bytes, which can be raised."""

    def __init__(self) -> None:
        self._parts = asyncio.Queue[bytes]()
        self._size = 0
        self._limit = 2 * MAX_DATA
        self._changed = asyncio.Event()

    def enlarge_to(self, limit: int) -> None:
        self._limit = limit
        self._changed.set()

    async def put(self, data: bytes) -> None:
        while self._size >= self._limit:
            self._changed.clear()
            await self._changed.wait()
        self._size += len(data)
        self._parts.put_nowait(data)

    async def get(self) -> bytes:
        data = await self._parts.get()
        self._size -= len(data)
        self._changed.set()
        return data
