"""HTTP connections that become raw streams, for `exec -it`, `attach` and builds with BuildKit."""

import asyncio
import re
from typing import Any

import aiohttp
from aiohttp import web

_UPGRADES = ("tcp", "h2c", "websocket")
"""The protocols that a client can request: a raw stream, HTTP/2 without TLS, and a websocket."""
_STREAMS = re.compile(r"/(containers/[^/]+/attach|exec/[^/]+/start)(\?.*)?")
"""Docker answers these calls with a raw stream even if the client requested no upgrade."""
RAW_STREAM = b"HTTP/1.1 200 OK\r\nContent-Type: application/vnd.docker.raw-stream\r\n\r\n"
"""The head of the response if the client requested no upgrade."""


def upgrade(request: web.Request, path: str) -> str | None:
    """Return the `Upgrade` header for the engine, or None if the call needs no raw stream."""
    asked = request.headers.get("Upgrade", "").lower()
    if asked in _UPGRADES:
        return asked
    return "tcp" if request.method == "POST" and _STREAMS.fullmatch(path) else None


async def hand_over(request: web.Request, answer: aiohttp.ClientResponse) -> web.Response:
    """Copy data between client and engine until one of them closes its connection. `answer` has status 101.

    The client must wait for the response. The HTTP server discards stream data that arrives earlier.
    """
    connection, to_client = answer.connection, request.transport
    if to_client is None or connection is None or connection.transport is None or connection.protocol is None:
        raise ConnectionResetError("the client or the engine closed its connection")
    to_engine, from_engine = connection.transport, connection.protocol
    client, engine = _ClientForwarder(to_engine, request.protocol), _Forwarder(to_client, from_engine)
    to_client.write(_head(answer) if "Upgrade" in request.headers else RAW_STREAM)
    to_client.set_protocol(client)
    # aiohttp may have read the beginning of the engine's stream already. `set_parser` passes this data to the parser.
    from_engine.set_parser(_StreamParser(to_client), None)
    to_engine.set_protocol(engine)
    to_client.resume_reading()
    try:
        await asyncio.wait([client.lost, engine.lost])
    finally:
        to_engine.close()
        to_client.close()
    return web.Response()


def _head(answer: aiohttp.ClientResponse) -> bytes:
    lines = [f"HTTP/1.1 {answer.status} {answer.reason}".encode()]
    lines += [b"%b: %b" % pair for pair in answer.raw_headers]
    return b"\r\n".join([*lines, b"", b""])


class _StreamParser:
    """Writes all data to `peer`. aiohttp's HTTP client uses this object as a payload parser."""

    def __init__(self, peer: asyncio.WriteTransport) -> None:
        self._peer = peer

    def feed_data(self, data: bytes) -> tuple[bool, bytes]:
        self._peer.write(data)
        return False, b""

    def feed_eof(self) -> None:
        pass


class _Forwarder(asyncio.Protocol):
    """Writes received data to `peer`. `former` is the HTTP library's protocol object for this connection."""

    def __init__(self, peer: asyncio.Transport, former: Any) -> None:
        self.lost: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._peer = peer
        self._former = former

    def data_received(self, data: bytes) -> None:
        self._peer.write(data)

    def pause_writing(self) -> None:
        if not self._peer.is_closing():
            self._peer.pause_reading()

    def resume_writing(self) -> None:
        if not self._peer.is_closing():
            self._peer.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        self._peer.close()
        self._former.connection_lost(exc)
        if not self.lost.done():
            self.lost.set_result(None)


class _ClientForwarder(_Forwarder):
    def eof_received(self) -> bool:
        """Forward the end of the client's input, but keep the connection open for the engine's output."""
        if not self._peer.is_closing():
            self._peer.write_eof()
        return True
