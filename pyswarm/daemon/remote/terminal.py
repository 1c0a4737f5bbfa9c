"""The manager's side of raw streams: `exec` and `attach`."""

import json
from collections.abc import AsyncIterator
from typing import Any

from aiohttp import web

from core.errors import PyswarmError
from core.transport.streams import Stream
from proto.streams_pb2 import EngineResponse, Header
from pyswarm.daemon.http.command_client import CommandClient
from pyswarm.daemon.http.forwarding import forward_response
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


async def respond_with(request: web.Request, response: EngineResponse, stream: Stream) -> web.StreamResponse:
    """Send the response of the node's engine to the client."""
    return await forward_response(request, response.status, response.reason, _headers(response), stream.data())


def _begin(client: CommandClient, response: EngineResponse) -> None:
    client.begin(response.status, response.reason, _headers(response))


def _headers(response: EngineResponse) -> list[tuple[str, str]]:
    return [(header.name, header.value) for header in response.headers]


async def attach(remote: Remote) -> web.StreamResponse:
    client = CommandClient(remote.request, remote.task.spec.container.tty)
    try:
        async with remote.open(is_raw=True) as stream:
            response = (await stream.receive()).response
            if response.status != 101:
                return await respond_with(remote.request, response, stream)
            _begin(client, response)
            await client.exchange(stream, stream.data())
    except PyswarmError as error:
        if not client.begun:
            raise
        client.show_error(error.message)
    finally:
        client.close()
    return web.Response()


class _Output:
    def __init__(self, command: Command) -> None:
        self._command = command
        self.is_complete = False

    async def data(self, stream: Stream) -> AsyncIterator[bytes]:
        """Yield the output, and record the engine's description of the command if it has ended."""
        async for frame in stream:
            if frame.WhichOneof("body") == "exit":
                self.is_complete = True
                if not json.loads(frame.exit.inspected)["Running"]:
                    self._command.description = frame.exit.inspected
            else:
                yield frame.data


async def run_command(remote: Remote, command: Command, options: dict[str, Any]) -> web.StreamResponse:
    """Start a command with `options`, the request's JSON object.

    If the connection to the node is lost before the exit code arrives, the client gets the code 255.
    """
    has_terminal = bool(options.get("Tty"))
    client = CommandClient(remote.request, has_terminal)
    output = _Output(command)
    try:
        if has_terminal and not options.get("ConsoleSize") and "Upgrade" in remote.request.headers:
            _begin(client, _TERMINAL)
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
                _begin(client, response)
            command.stream = stream
            await client.exchange(stream, output.data(stream))
    except PyswarmError as error:
        if not client.begun:
            raise
        advice = f". The command may still run on node {remote.node}" if command.stream is not None else ""
        client.show_error(f"pyswarm: {error.message}{advice}")
    finally:
        if client.begun and not (output.is_complete or command.description):
            command.failed(NOT_STARTED if command.stream is None else LOST)
        if client.begun and command.stream is None:  # the output is only the reason why it has not started
            client.end_output()
        command.stream = None
        client.close()
    return web.Response()
