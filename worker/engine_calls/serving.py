"""Forwards the managers' calls to this node's Docker Engine."""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable
from contextlib import asynccontextmanager, suppress

import aiohttp

from core.errors import NotFound, PyswarmError, Unavailable
from core.model import ContainerStatus
from core.settings.one_offs import is_one_off
from core.transport.streams import Stream
from proto.streams_pb2 import EngineCall, EngineResponse, ExecExit, Header, StreamFrame, TerminalSize
from worker.engine_calls.allowed import path_of
from worker.engine_calls.cleanup import Cleanup
from worker.engine_calls.command_stream import CommandStream, open_command
from worker.engine_calls.compatibility import UnsupportedCall, number
from worker.engine_calls.container_processes import is_alive
from worker.engine_calls.late_size import SIZE_AT_START, with_size
from worker.engine_calls.local_engine import EngineGone, LocalEngine
from worker.engine_calls.network_names import NetworkNames
from worker.network.state import KnownNetwork
from worker.tasks.task_manager import TaskManager

_FIRST_CHECK, _LAST_CHECK = 0.01, 1.0
"""When a command's output has ended, the node checks repeatedly whether the command has ended too. These are
the first and the longest pause between two checks, in seconds. The pause doubles after each check."""
_DETACH_SECONDS = 0.3
"""If a program still runs this long after its terminal's output has ended, its user has detached from it."""


class EngineCalls:
    """`tasks` returns this node's tasks. Only their containers can be reached.

    `networks` returns the cluster's networks on this node.
    """

    def __init__(
        self,
        engine: LocalEngine,
        tasks: Callable[[], Collection[TaskManager]],
        networks: Callable[[], Iterable[KnownNetwork]],
        cleanup: Cleanup,
    ) -> None:
        self._engine = engine
        self._tasks = tasks
        self._networks = networks
        self._cleanup = cleanup

    async def serve(self, call: EngineCall, stream: Stream) -> None:
        """Make the call, and send the engine's response. Raises PermissionDenied for calls that `allowed` omits."""
        container = self._container(call.task_id)
        path = path_of(call, container.container_id)
        headers = [(header.name, header.value) for header in call.headers]
        try:
            if not call.is_raw:
                if call.action == "exec":
                    call.body = await with_size(self._engine, container, call.body)
                body = stream.data() if call.more_body else call.body or None
                async with self._engine.request(call.method, path, call.version or None, headers, body) as response:
                    if _shows_container(call, response):
                        await self._show_container(response, stream)
                    else:
                        await _send_response(response, stream)
            elif call.exec_id:
                await self._run_command(call, path, headers, stream)
            else:
                await self._attach(call, path, headers, stream)
        except EngineGone:
            raise Unavailable("the Docker Engine on the container's node does not answer: is it running?") from None
        except UnsupportedCall as error:
            await stream.send(StreamFrame(response=EngineResponse(status=400, reason="Refused")))
            await stream.send_data(json.dumps({"message": str(error)}).encode())

    def _container(self, task_id: str) -> ContainerStatus:
        for manager in self._tasks():
            container = manager.status.container
            if manager.task.id == task_id and container is not None and container.container_id:
                return container
        raise NotFound(f"task {task_id} has no container on this node")

    async def _show_container(self, response: aiohttp.ClientResponse, stream: Stream) -> None:
        """Send the engine's description of a container with the names of the cluster's networks."""
        try:
            body = NetworkNames(self._networks()).show_in(await response.read())
        except aiohttp.ClientError:
            raise _incomplete() from None
        head = _head(response)
        headers = [header for header in head.headers if header.name.lower() != "content-length"]
        await stream.send(StreamFrame(response=EngineResponse(status=head.status, reason=head.reason, headers=headers)))
        await stream.send_data(body)

    async def _attach(self, call: EngineCall, path: str, headers: list[tuple[str, str]], stream: Stream) -> None:
        """Attach to a container. Only that of a one-off job belongs to its client, and may be killed after a cut."""
        jobs = [manager for manager in self._tasks() if manager.task.id == call.task_id and is_one_off(manager.task)]
        inspect_path = f"/containers/{self._container(call.task_id).container_id}/json" if jobs else None
        async with self._upgraded(call, path, headers, call.version, stream, inspect_path) as command:
            if command is not None:
                for job in jobs:
                    job.attached()
                await _copy(command, stream)

    async def _run_command(self, call: EngineCall, path: str, headers: list[tuple[str, str]], stream: Stream) -> None:
        """Start a command, and end it if its user detaches or the manager closes the stream."""
        options = json.loads(call.body)
        size = options.get("ConsoleSize")
        version = max(call.version or SIZE_AT_START, SIZE_AT_START, key=number) if size else call.version
        self._cleanup.started(call.exec_id)
        is_running = True
        try:
            async with self._upgraded(call, path, headers, version, stream, f"/exec/{call.exec_id}/json") as command:
                if command is None:
                    is_running = False
                else:
                    if size and number(self._engine.api_version) < number(SIZE_AT_START):
                        await self._resize(call.exec_id, TerminalSize(height=size[0], width=size[1]))
                    await _copy(command, stream, lambda new: self._resize(call.exec_id, new))
                    description = await self._until_ended(call.exec_id, has_terminal=options.get("Tty", False))
                    is_running = json.loads(description)["Running"]
                    await stream.send(StreamFrame(exit=ExecExit(inspected=description)))
        finally:
            if is_running:
                self._cleanup.end(call.exec_id)
            else:
                self._cleanup.ended(call.exec_id)

    @asynccontextmanager
    async def _upgraded(
        self,
        call: EngineCall,
        path: str,
        headers: list[tuple[str, str]],
        version: str,
        stream: Stream,
        inspect_path: str | None,
    ) -> AsyncIterator[CommandStream | None]:
        """Make the call, and send the head of the response.

        Yield the raw stream, or None if the engine refuses the call.
        """
        headers = [*headers, ("Connection", "Upgrade"), ("Upgrade", "tcp")]
        request = self._engine.request(call.method, path, version or None, headers, call.body)
        async with open_command(self._engine, request, inspect_path) as (response, command):
            if command is None:
                await _send_response(response, stream)
            else:
                await stream.send(StreamFrame(response=_head(response)))
            yield command

    async def _resize(self, exec_id: str, size: TerminalSize) -> None:
        """Set the size of the command's terminal. The engine answers when the command has started."""
        query = f"h={size.height}&w={size.width}"
        with suppress(Unavailable):
            async with self._engine.request("POST", f"/exec/{exec_id}/resize?{query}", None) as response:
                await response.read()

    async def _until_ended(self, exec_id: str, has_terminal: bool) -> bytes:
        """Wait until a command has an exit code, and return the engine's description of the command.

        If the user has pressed the detach keys, return the description while the command still runs.
        """
        pause = _FIRST_CHECK
        while True:
            async with self._engine.request("GET", f"/exec/{exec_id}/json", None) as response:
                description = await response.read()
            if response.status != 200:
                raise Unavailable("the engine has no record of the command any more, but the command may still run")
            command = json.loads(description)
            if not command["Running"] or (has_terminal and pause > _DETACH_SECONDS and is_alive(command["Pid"])):
                return description
            await asyncio.sleep(pause)
            pause = min(2 * pause, _LAST_CHECK)


def _shows_container(call: EngineCall, response: aiohttp.ClientResponse) -> bool:
    is_plain = response.status == 200 and not response.headers.get("Content-Encoding")
    return call.action == "json" and not call.exec_id and is_plain


async def _copy(
    command: CommandStream, stream: Stream, resize: Callable[[TerminalSize], Awaitable[None]] | None = None
) -> None:
    """Copy data in both directions until the engine ends the raw stream."""
    writing = asyncio.create_task(_write_input(stream, command, resize))
    try:
        async for data in command.data():
            await stream.send(StreamFrame(data=data))
    finally:
        writing.cancel()
        await asyncio.wait([writing])


async def _write_input(
    stream: Stream, command: CommandStream, resize: Callable[[TerminalSize], Awaitable[None]] | None
) -> None:
    """Write the manager's data until its end. A lost connection is handled by the StreamServer."""
    with suppress(PyswarmError):
        async for frame in stream:
            if resize is not None and frame.WhichOneof("body") == "size":
                await resize(frame.size)
            else:
                await command.send_data(frame.data)
        await command.end()


def _head(response: aiohttp.ClientResponse) -> EngineResponse:
    headers = [Header(name=name, value=value) for name, value in response.headers.items()]
    return EngineResponse(status=response.status, reason=response.reason or "", headers=headers)


async def _send_response(response: aiohttp.ClientResponse, stream: Stream) -> None:
    await stream.send(StreamFrame(response=_head(response)))
    try:
        async for data in response.content.iter_any():
            await stream.send_data(data)
    except aiohttp.ClientError:
        raise _incomplete() from None


def _incomplete() -> Unavailable:
    return Unavailable("the engine sent an incomplete response")
