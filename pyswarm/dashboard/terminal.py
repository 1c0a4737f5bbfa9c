"""A shell in a task's container, for the gateway's dashboard.

A request creates the command, so that a refusal has an HTTP status. A WebSocket then starts it: the first message is
`{"key", "id", "size"}`. Binary messages are input and output, and `{"size": [ROWS, COLUMNS]}` resizes the terminal.
"""

import asyncio
import json
from collections.abc import Mapping
from contextlib import suppress

from aiohttp import WSMsgType, web

from core.errors import InvalidArgument, PyswarmError, Unavailable
from core.transport.hijack import take_over
from pyswarm.client.connection import ApiPath, path_to, running_tasks_path
from pyswarm.client.default_shell import SHELL
from pyswarm.common import api
from pyswarm.dashboard.daemon import Daemon
from pyswarm.dashboard.sessions import Session

_MAX_SIZE = 10_000
_CHUNK = 1 << 16
_UPGRADE = {"Connection": "Upgrade", "Upgrade": "tcp"}


async def create(session: Session, body: Mapping[str, object]) -> object:
    """Create a shell in the task `target`, or in the first running task of this service. Return its id."""
    task = (await session.daemon.get(running_tasks_path(str(body.get("target", "")))))[0]
    streams = dict.fromkeys(("AttachStdin", "AttachStdout", "AttachStderr", "Tty"), True)
    options = {"Cmd": SHELL, "Env": ["TERM=xterm-256color"], "ConsoleSize": _size_in(body), **streams}
    path = ApiPath[api.Identified](path_to("/containers", task["ID"]) + "/exec")
    return {"id": (await session.daemon.call("POST", path, options))["Id"], "task": task["Name"]}


async def run(session: Session, socket: web.WebSocketResponse, first: Mapping[str, object]) -> None:
    """Start the shell, and copy data until it ends, the daemon closes the connection, or the browser does."""
    path, options = path_to("/exec", str(first.get("id", ""))), {"Tty": True, "ConsoleSize": _size_in(first)}
    async with session.daemon.request("POST", f"{path}/start", body=options, headers=_UPGRADE) as response:
        if response.connection is None or response.connection.transport is None:
            raise Unavailable("the shell has ended at once")
        reader, writer = take_over(response.connection.transport, response.connection.protocol, is_client=True)
        sending = asyncio.create_task(_send_output(reader, socket))
        try:
            await _resize(session.daemon, path, first)  # older engines ignore ConsoleSize
            async for message in socket:
                if message.type is WSMsgType.BINARY:
                    writer.write(message.data)
                    await writer.drain()
                elif message.type is WSMsgType.TEXT:
                    with suppress(ValueError, RecursionError):
                        await _resize(session.daemon, path, json.loads(message.data))
        finally:
            writer.close()
            sending.cancel()
            await asyncio.gather(sending, return_exceptions=True)


async def _send_output(reader: asyncio.StreamReader, socket: web.WebSocketResponse) -> None:
    while data := await reader.read(_CHUNK):
        await socket.send_bytes(data)
    await socket.close()


async def _resize(daemon: Daemon, path: str, message: object) -> None:
    """Give the terminal the size in `message`. Ignore errors, because the shell works with any size."""
    with suppress(PyswarmError):
        rows, columns = _size_in(message)
        await daemon.read(f"{path}/resize", {"h": rows, "w": columns}, "POST")


def _size_in(message: object) -> tuple[int, int]:
    match message:
        case {"size": [int(rows), int(columns)]} if 0 < rows < _MAX_SIZE and 0 < columns < _MAX_SIZE:
            return int(rows), int(columns)
    raise InvalidArgument("give the terminal's size as [ROWS, COLUMNS]")
