"""Turns aiohttp's connections into raw streams with asyncio's readers and writers. Docker calls this hijacking."""

import asyncio
import select
import socket
from contextlib import suppress
from typing import Any

_CHECK_SECONDS = 1.0
_READ_LIMIT = 32 << 10

Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class _Protocol(asyncio.StreamReaderProtocol):
    """Tells `former`, the HTTP library's protocol object, when the connection is lost.

    After a failed write, the event loop closes the socket with its unread data. So for a Unix socket, such as an
    engine's, this keeps a duplicate, from which it reads the rest.
    """

    def __init__(self, reader: asyncio.StreamReader, former: Any) -> None:
        super().__init__(reader)
        self._former = former
        self._duplicate: socket.socket | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        if not transport.is_closing() and (own := transport.get_extra_info("socket")).family == socket.AF_UNIX:
            self._duplicate = own.dup()

    def connection_lost(self, exc: Exception | None) -> None:
        if self._duplicate is not None:
            with self._duplicate:
                if exc is not None:
                    self._read_rest(self._duplicate)
        super().connection_lost(None)  # with an error, the reader would drop the data that it has received
        self._former.connection_lost(exc)

    def _read_rest(self, duplicate: socket.socket) -> None:
        parts = []
        with suppress(OSError):
            while data := duplicate.recv(_READ_LIMIT, socket.MSG_DONTWAIT):
                parts.append(data)
        if parts:
            self.data_received(b"".join(parts))


class _Parser:
    """Gives `reader` the data that aiohttp's HTTP client has read already."""

    def __init__(self, reader: asyncio.StreamReader) -> None:
        self._reader = reader

    def feed_data(self, data: bytes) -> tuple[bool, bytes]:
        self._reader.feed_data(data)
        return False, b""

    def feed_eof(self) -> None:
        pass


def take_over(transport: asyncio.Transport, former: Any, is_client: bool = False) -> Connection:
    """Take the connection over from the HTTP library, whose protocol object is `former`.

    `is_client` is true for connections that this process has opened.
    """
    reader = asyncio.StreamReader(limit=_READ_LIMIT)
    protocol = _Protocol(reader, former)
    if is_client:
        former.set_parser(_Parser(reader), None)
    transport.set_protocol(protocol)
    protocol.connection_made(transport)
    return reader, asyncio.StreamWriter(transport, protocol, reader, asyncio.get_running_loop())


def is_closed(writer: asyncio.StreamWriter) -> bool:
    """Return whether the other side has closed the connection in both directions."""
    if writer.is_closing():
        return True
    poller = select.poll()
    poller.register(writer.get_extra_info("socket").fileno(), 0)  # reports only that the connection is closed
    return bool(poller.poll(0))


async def until_closed(writer: asyncio.StreamWriter) -> None:
    while not is_closed(writer):  # noqa: ASYNC110 - the event loop does not report this
        await asyncio.sleep(_CHECK_SECONDS)
