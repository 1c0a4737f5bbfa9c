"""The raw stream between this daemon and the client of a command in a container.

In Docker's protocol, a closed connection is the only end, so a cut looks like one. A client that sends END_MARKS_HEADER
gets it back, and both sides then mark their ends (core/docker/log_frames.py). Tunnels in between need not know this.
"""

import asyncio
from collections.abc import AsyncIterator, Iterable
from contextlib import suppress
from typing import Protocol

from aiohttp import web

from core.docker.log_frames import END_MARKS_HEADER, END_OF_OUTPUT, STDERR, STDOUT, FrameParser, framed
from core.errors import PyswarmError, Unavailable
from core.transport.hijack import is_closed, until_closed
from core.transport.streams import MAX_DATA
from pyswarm.daemon.http.caller import CALLER
from pyswarm.daemon.http.hijack import Hijack
from worker.engine_calls.compatibility import DOCKER_COMMAND

_MAX_INPUT_FRAME = 1 << 20


class Input(Protocol):
    """The input of a command, on this node or on another."""

    async def send_data(self, data: bytes) -> None: ...

    async def end(self) -> None: ...


def stays_connected(request: web.Request) -> bool:
    """Return whether the client is known to wait for its command's end, so that a closed connection is a cut.

    Programs that use a library for Docker may send their input and close the connection at once.
    """
    is_docker_command = DOCKER_COMMAND.match(request.headers.get("User-Agent", "")) is not None
    uses_gateway = CALLER in request
    return END_MARKS_HEADER in request.headers or is_docker_command or uses_gateway


class CommandClient:
    """A client's connection. `begin` turns it into a raw stream."""

    def __init__(self, request: web.Request, has_terminal: bool) -> None:
        self._hijack = Hijack(request)
        self._has_terminal = has_terminal
        self._has_end_marks = END_MARKS_HEADER in request.headers
        self._stays_connected = stays_connected(request)

    @property
    def begun(self) -> bool:
        return self._hijack.begun

    def begin(self, status: int, reason: str, headers: Iterable[tuple[str, str]]) -> None:
        """Send the head of the response."""
        if self._has_end_marks:
            headers = [*headers, (END_MARKS_HEADER, "1")]
        self._reader, self._writer = self._hijack.begin(status, reason, headers)

    def show_error(self, text: str) -> None:
        self._write(STDERR, f"{text}\r\n".encode())

    def end_output(self) -> None:
        """Tell the client that it has all output."""
        if self._has_end_marks:
            self._write(*END_OF_OUTPUT)

    def close(self) -> None:
        self._hijack.close()

    async def exchange(self, command: Input, output: AsyncIterator[bytes]) -> None:
        """Copy data in both directions until `output` has ended or the client has gone. Raises PyswarmError."""
        receiving = asyncio.create_task(self._write_output(output))
        tasks = [
            receiving,
            asyncio.create_task(self._send_input(command)),
            asyncio.create_task(until_closed(self._writer)),
        ]
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            if receiving.done():
                with suppress(ConnectionError):
                    receiving.result()
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _write_output(self, output: AsyncIterator[bytes]) -> None:
        async for stream, data in output_frames(output, self._has_terminal):
            self._write(stream, data)
            await self._writer.drain()
        self.end_output()

    def _write(self, stream: int, data: bytes) -> None:
        is_framed = self._has_end_marks or not self._has_terminal
        if not self._writer.is_closing():
            self._writer.write(framed(stream, data) if is_framed else data)

    async def _send_input(self, command: Input) -> None:
        """Pass the input on, and return when the client has gone."""
        parts = input_frames(self._reader) if self._has_end_marks else self._plain_input()
        async for data in parts:
            with suppress(PyswarmError):  # the output raises the error too
                if data:
                    await command.send_data(data)
                else:
                    await command.end()

    async def _plain_input(self) -> AsyncIterator[bytes]:
        """Yield what `input_frames` does, for a client that ends its input by closing that direction."""
        while data := await self._reader.read(MAX_DATA):
            yield data
        if self._stays_connected and is_closed(self._writer):
            return
        yield b""
        await asyncio.Event().wait()  # `exchange` notices when the other direction closes


async def input_frames(reader: asyncio.StreamReader) -> AsyncIterator[bytes]:
    """Yield the data of a client's frames, until the client has gone. Empty data marks the end of the input."""
    frames = FrameParser()
    while frames.pending <= _MAX_INPUT_FRAME and (chunk := await reader.read(MAX_DATA)):
        for _, data in frames.feed(chunk):
            yield data


async def output_frames(output: AsyncIterator[bytes], has_terminal: bool) -> AsyncIterator[tuple[int, bytes]]:
    """Yield an engine's output in whole frames, so that messages fit between them. Raises Unavailable after a cut."""
    frames = FrameParser()
    async for data in output:
        if has_terminal:
            yield STDOUT, data
        else:
            for frame in frames.feed(data):
                yield frame
    if frames.pending:
        raise Unavailable("the engine sent incomplete output")
