"""HTTP connections that become raw streams, for `exec -it`, `attach` and builds with BuildKit."""

import asyncio
import re
from collections.abc import Iterable
from contextlib import suppress

import aiohttp
from aiohttp import web

from core.transport.hijack import Connection, take_over, until_closed
from pyswarm.daemon.http.audit import record

_UPGRADES = ("tcp", "h2c", "websocket")
"""The protocols that a client can request: a raw stream, HTTP/2 without TLS, and a websocket."""
_STREAMS = re.compile(r"/(containers/[^/]+/attach|exec/[^/]+/start)(\?.*)?")
"""Docker answers these calls with a raw stream even if the client requested no upgrade."""
_RAW_STREAM = b"HTTP/1.1 200 OK\r\nContent-Type: application/vnd.docker.raw-stream\r\n\r\n"
"""The head of the response if the client requested no upgrade."""
_CHUNK = 1 << 20


def upgrade(request: web.Request, path: str) -> str | None:
    """Return the `Upgrade` header for the engine, or None if the call needs no raw stream."""
    protocol = request.headers.get("Upgrade", "").lower()
    if protocol in _UPGRADES:
        return protocol
    return "tcp" if request.method == "POST" and _STREAMS.fullmatch(path) else None


class Hijack:
    """A client's connection that may become a raw stream. Call `close` when the request ends.

    The client must wait for the response. The HTTP server discards stream data that arrives earlier.
    """

    def __init__(self, request: web.Request) -> None:
        if request.transport is None:
            raise ConnectionResetError("the client closed its connection")
        self.begun = False
        self._request = request
        self._transport = request.transport
        # Stop the HTTP server from reading, because the client's next data may belong to the raw stream.
        self._transport.pause_reading()

    def begin(self, status: int, reason: str, headers: Iterable[tuple[str, str]]) -> Connection:
        """Send the head of the response, and return the raw stream."""
        record(self._request, status)
        lines = [f"HTTP/1.1 {status} {reason}", *(f"{name}: {value}" for name, value in headers), "", ""]
        head = "\r\n".join(lines).encode(errors="surrogateescape")
        self._transport.write(head if "Upgrade" in self._request.headers else _RAW_STREAM)
        connection = take_over(self._transport, self._request.protocol)
        self._transport.resume_reading()
        self.begun = True
        return connection

    def close(self) -> None:
        """Close the raw stream. If it has not begun, give the connection back to the HTTP server."""
        if self.begun:
            self._transport.close()
        else:
            self._transport.resume_reading()


async def connect_to_engine(client: Hijack, response: aiohttp.ClientResponse) -> None:
    """Copy data between client and engine until one of them closes its connection. `response` has status 101."""
    connection = response.connection
    if connection is None or connection.transport is None:
        raise ConnectionResetError("the engine closed its connection")
    from_client, to_client = client.begin(response.status, response.reason or "", response.headers.items())
    from_engine, to_engine = take_over(connection.transport, connection.protocol, is_client=True)

    async def send_input() -> None:
        """Forward the end of the client's input, but keep the connection open for the engine's output."""
        await _copy(from_client, to_engine)
        if not to_engine.is_closing():
            with suppress(OSError):
                to_engine.write_eof()
        await until_closed(to_client)

    directions = [asyncio.create_task(send_input()), asyncio.create_task(_copy(from_engine, to_client))]
    try:
        await asyncio.wait(directions, return_when=asyncio.FIRST_COMPLETED)
    finally:
        to_engine.close()
        to_client.close()
        for direction in directions:
            direction.cancel()
        await asyncio.wait(directions)


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Copy data until the reader's end, or until the writer's connection is lost."""
    with suppress(OSError):
        while (data := await reader.read(_CHUNK)) and not writer.is_closing():
            writer.write(data)
            await writer.drain()
