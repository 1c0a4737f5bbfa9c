"""The calls with raw streams: `exec` and `attach`."""

import asyncio
import socket
from collections.abc import AsyncGenerator, Awaitable, Callable, Collection, Coroutine, Sequence
from contextlib import ExitStack, aclosing, closing, suppress
from typing import Any

from aiohttp import web

from core.docker.log_frames import STDERR, STDOUT, framed
from core.errors import InvalidArgument
from core.model import Hook
from core.settings.one_offs import is_one_off
from core.transport.hijack import Connection, until_closed
from pyswarm.common.http import json_response, parse_json
from pyswarm.daemon.http.errors import ApiError
from pyswarm.daemon.http.hijack import Hijack
from pyswarm.daemon.http.request import flag
from pyswarm.daemon.native.lookup import SESSIONS, backend_of, container_of, running_container
from pyswarm.daemon.remote.forwarding import is_size, requested_size
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.logs import unframed
from worker.executor.native import monitor
from worker.executor.native.execs.table import create_exec
from worker.executor.native.logs.rotation import tell_monitor
from worker.executor.native.records import Status
from worker.task_errors import TaskError

_CHUNK = 1 << 16
_ATTACH_CHUNK = 8 << 10
_ATTACH_STREAMS = {2: STDOUT, 3: STDERR}
"""The meaning of the first byte of conmon's packets."""

Chunks = AsyncGenerator[tuple[int, bytes]]


async def create(request: web.Request) -> web.Response:
    container, (fields, size) = await running_container(request), await _body(request)
    command = Hook(
        fields.texts("Cmd"),
        fields.text("User"),
        fields.text("WorkingDir"),
        fields.texts("Env"),
        fields.flag("Privileged"),
    )
    if not command.command:
        raise InvalidArgument("No exec command specified")
    options = {f"Open{name}": fields.flag(f"Attach{name}") for name in ("Stdin", "Stdout", "Stderr")}
    created = await create_exec(container, command, fields.flag("Tty"), {**options, "size": size, "user": command.user})
    return json_response({"Id": created.id}, 201)


async def inspect(request: web.Request) -> web.Response:
    command = (await backend_of(request)).execs.get(request.match_info["ref"])
    state, process, options = command.state(), command.process(), command.options()
    program, *arguments = process["args"]
    config = {"entrypoint": program, "arguments": arguments, "tty": process["terminal"], "user": options["user"]}
    return json_response(
        {
            "ID": command.id,
            "ContainerID": command.container.id,
            "Running": state.is_running,
            "ExitCode": state.exit_code,
            "Pid": command.pid(),
            "ProcessConfig": config,
            **{key: value for key, value in options.items() if key.startswith("Open")},
        }
    )


async def start(request: web.Request) -> web.StreamResponse:
    """Run a command. As in Docker, it continues if the client disconnects."""
    execs, (fields, size) = (await backend_of(request)).execs, await _body(request)
    command, sessions = execs.get(request.match_info["ref"]), request.app[SESSIONS]
    options = command.options()
    if command.id in sessions or command.state() != (False, None):
        raise ApiError(409, f"the command {command.id} has already been started")
    if fields.flag("Detach"):
        execs.abandon(await command.start())
        return web.Response()
    pack = unframed if fields.flag("Tty") else framed
    started = sessions[command.id] = asyncio.get_running_loop().create_future()
    session = None
    try:
        with closing(Hijack(request)) as client:
            connection = _begin(client, is_framed=pack is framed)
            try:
                session = await command.start(options["OpenStdin"], size or options["size"])
            except TaskError as error:
                connection[1].write(pack(STDOUT, f"{error}\r\n".encode()))
                return web.Response()
            finally:
                started.set_result(session)

            async def send_input() -> None:
                await _copy_input(connection, session.write, _CHUNK)
                session.close_input()
                await until_closed(connection[1])

            streams = _streams(options["OpenStdout"], options["OpenStderr"])
            await _first_of(send_input(), _copy_output(session.output(), streams, pack, connection))
    finally:
        del sessions[command.id]
        if session is not None:
            execs.abandon(session)
    return web.Response()


async def resize(request: web.Request) -> web.Response:
    command, size = (await backend_of(request)).execs.get(request.match_info["ref"]), requested_size(request)
    started = request.app[SESSIONS].get(command.id)
    if started is None or (session := await asyncio.shield(started)) is None:
        raise ApiError(409, f"the command {command.id} has no client, or does not run")
    session.resize(size.height, size.width)
    return web.Response()


async def attach(request: web.Request) -> web.StreamResponse:
    """Connect the client to the container's first process, which need not have started yet.

    As in Docker, the end of the client's input detaches it. For a one-off job, it ends the process's input instead.
    """
    container, loop = await container_of(request), asyncio.get_running_loop()
    if flag(request, "logs"):
        raise InvalidArgument("the native executor sends no earlier output to `attach`: read it with `docker logs`")
    spec, connected = container.task.spec.container, loop.create_future()
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK) as channel, ExitStack() as stack:

        def connect() -> None:
            monitor.connect(container.folder, channel)
            connected.set_result(None)

        async def output() -> Chunks:
            await asyncio.wait((connected, container.ended), return_when=asyncio.FIRST_COMPLETED)
            while connected.done():
                # If conmon ends without reading all input, this error comes once, before the rest of the output.
                with suppress(ConnectionResetError):
                    if not (packet := await loop.sock_recv(channel, _CHUNK)):
                        return
                    yield _ATTACH_STREAMS.get(packet[0], STDOUT), packet[1:]

        async def write(data: bytes) -> None:
            await asyncio.wait([connected])
            with suppress(OSError):  # the process has ended, but its output may still come
                if data:
                    await loop.sock_sendall(channel, data)
                else:
                    channel.shutdown(socket.SHUT_WR)

        async def send_input() -> None:
            if flag(request, "stdin") and spec.open_stdin:
                await _copy_input(connection, write, _ATTACH_CHUNK)
                if not is_one_off(container.task):
                    return
                await write(b"")
            await until_closed(connection[1])

        if container.state.status is Status.CREATED:
            container.before_release.append(connect)
            stack.callback(container.before_release.remove, connect)
        else:
            await running_container(request)
            try:
                connect()
            except OSError as error:
                raise ApiError(409, f"cannot attach to {container.name}: {error.strerror}") from None
        connection = _begin(stack.enter_context(closing(Hijack(request))), is_framed=not spec.tty)
        streams = _streams(flag(request, "stdout"), flag(request, "stderr"))
        await _first_of(send_input(), _copy_output(output(), streams, unframed if spec.tty else framed, connection))
    return web.Response()


async def resize_container(request: web.Request) -> web.Response:
    container, size = await running_container(request), requested_size(request)
    if container.task.spec.container.tty:
        # conmon misreads commands that arrive together in its main FIFO, where a rotation of the log could be lost.
        with suppress(OSError):  # the container has ended
            tell_monitor(container.folder.control.with_name("winsz"), f"{size.height} {size.width}\n".encode())
    return web.Response()


async def _body(request: web.Request) -> tuple[Fields, Sequence[int]]:
    """Return the request's fields, and its terminal's height and width if it has them."""
    body = parse_json(await request.read() or b"{}", "the request body")
    fields = Fields(body)
    if not is_size(size := body.get("ConsoleSize") if isinstance(body, dict) else None):
        raise InvalidArgument("ConsoleSize must be [HEIGHT, WIDTH]")
    return fields, size or ()


def _streams(stdout: bool, stderr: bool) -> Collection[int]:
    return [stream for stream, is_wanted in ((STDOUT, stdout), (STDERR, stderr)) if is_wanted]


def _begin(client: Hijack, is_framed: bool) -> Connection:
    kind = "application/vnd.docker." + ("multiplexed-stream" if is_framed else "raw-stream")
    return client.begin(101, "UPGRADED", [("Content-Type", kind), ("Connection", "Upgrade"), ("Upgrade", "tcp")])


async def _copy_input(connection: Connection, write: Callable[[bytes], Awaitable[None]], size: int) -> None:
    while data := await connection[0].read(size):
        await write(data)


async def _copy_output(
    chunks: Chunks, streams: Collection[int], pack: Callable[[int, bytes], bytes], connection: Connection
) -> None:
    writer = connection[1]
    async with aclosing(chunks):
        async for stream, data in chunks:
            if writer.is_closing():
                return
            if stream in streams:
                writer.write(pack(stream, data))
                await writer.drain()


async def _first_of(*directions: Coroutine[Any, Any, None]) -> None:
    """Run the directions of a stream until one of them ends, or loses its connection."""
    tasks = [asyncio.create_task(direction) for direction in directions]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    for task in done:
        with suppress(OSError):
            task.result()
