"""The manager's side of raw streams: `exec` and `attach`."""

import asyncio
import json
from contextlib import suppress
from typing import Any

from aiohttp import web

from core.docker.log_frames import STDERR, framed
from core.errors import PyswarmError
from core.transport.hijack import until_closed
from core.transport.streams import MAX_DATA, Stream
from proto.streams_pb2 import EngineResponse, Header
from pyswarm.daemon.http.forwarding import forward_response
from pyswarm.daemon.http.hijack import Hijack
from pyswarm.daemon.remote.commands import LOST, NOT_STARTED, Command
from pyswarm.daemon.remote.target import Remote

_TERMINAL = EngineResponse(
    status=101,
    reason="UPGRADED",
    headers=[
        Header(name="Content-Type", value="application/vnd.docker.raw-stream"),
        Header(name="Connection", value="Upgrade"),
        Header(name="Upgrade", value="tcp"),
    ],
)
"""The response to a client that runs a command with a terminal. It is sent before the engine answers, because
the client sends the terminal's size only after the response."""


class Client:
    """A client's connection. `begin` turns it into a raw stream."""

    def __init__(self, request: web.Request, has_terminal: bool) -> None:
        self._hijack = Hijack(request)
        self._has_terminal = has_terminal

    @property
    def begun(self) -> bool:
        return self._hijack.begun

    def begin(self, response: EngineResponse) -> None:
        """Send the head of the response."""
        self._reader, self._writer = self._hijack.begin(response.status, response.reason, _headers(response))

    def show_error(self, text: str) -> None:
        data = f"{text}\r\n".encode()
        self._writer.write(data if self._has_terminal else framed(STDERR, data))

    def close(self) -> None:
        self._hijack.close()

    async def exchange(self, stream: Stream) -> bytes:
        """Copy data in both directions until the node ends the stream or the client has closed its connection.

        Return the engine's description of the ended command, if the node has sent one.
        """
        receiving = asyncio.create_task(self._write_output(stream))
        others = [asyncio.create_task(self._send_input(stream)), asyncio.create_task(until_closed(self._writer))]
        try:
            await asyncio.wait([receiving, others[1]], return_when=asyncio.FIRST_COMPLETED)
            with suppress(ConnectionError):
                return await receiving if receiving.done() else b""
            return b""
        finally:
            for task in (receiving, *others):
                task.cancel()
            await asyncio.wait([receiving, *others])

    async def _write_output(self, stream: Stream) -> bytes:
        description = b""
        async for frame in stream:
            if frame.WhichOneof("body") == "exit":
                description = frame.exit.inspected
            else:
                self._writer.write(frame.data)
                await self._writer.drain()
        return description

    async def _send_input(self, stream: Stream) -> None:
        with suppress(PyswarmError, ConnectionError):  # `_write_output` raises the error, too
            while data := await self._reader.read(MAX_DATA):
                await stream.send_data(data)
            await stream.end()


async def respond_with(request: web.Request, response: EngineResponse, stream: Stream) -> web.StreamResponse:
    """Send the response of the node's engine to the client."""
    return await forward_response(request, response.status, response.reason, _headers(response), stream.data())


def _headers(response: EngineResponse) -> list[tuple[str, str]]:
    return [(header.name, header.value) for header in response.headers]


async def attach(remote: Remote) -> web.StreamResponse:
    client = Client(remote.request, remote.task.spec.container.tty)
    try:
        async with remote.open(is_raw=True) as stream:
            response = (await stream.receive()).response
            if response.status != 101:
                return await respond_with(remote.request, response, stream)
            client.begin(response)
            await client.exchange(stream)
    except PyswarmError as error:
        if not client.begun:
            raise
        client.show_error(error.message)
    finally:
        client.close()
    return web.Response()


async def run_command(remote: Remote, command: Command, options: dict[str, Any]) -> web.StreamResponse:
    """Start a command with `options`, the request's JSON object.

    If the connection to the node is lost before the exit code arrives, the client gets the code 255.
    """
    has_terminal = bool(options.get("Tty"))
    client = Client(remote.request, has_terminal)
    is_known = False
    try:
        if has_terminal and not options.get("ConsoleSize") and "Upgrade" in remote.request.headers:
            client.begin(_TERMINAL)
            await command.until_sized()
            if command.size.height:
                options = {**options, "ConsoleSize": [command.size.height, command.size.width]}
        async with remote.open(is_raw=True, body=json.dumps(options).encode()) as stream:
            response = (await stream.receive()).response
            if response.status != 101:
                command.failed(NOT_STARTED)
                if not client.begun:
                    return await respond_with(remote.request, response, stream)
                client.show_error(json.loads(b"".join([data async for data in stream.data()]))["message"])
                return web.Response()
            if not client.begun:
                client.begin(response)
            command.stream = stream
            description = await client.exchange(stream)
            is_known = bool(description)
            if description and not json.loads(description)["Running"]:
                command.description = description
    except PyswarmError as error:
        if not client.begun:
            raise
        advice = f". The command may still run on node {remote.node}" if command.stream is not None else ""
        client.show_error(f"pyswarm: {error.message}{advice}")
    finally:
        if client.begun and not (is_known or command.description):
            command.failed(NOT_STARTED if command.stream is None else LOST)
        command.stream = None
        client.close()
    return web.Response()
