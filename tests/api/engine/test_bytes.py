"""Tests the exact bytes that reach the engine and the client. The fake engine therefore uses no HTTP library."""

import asyncio
import gzip
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.support.fakes.fake_node import FakeNode

ZIPPED = gzip.compress(b"a tar archive")


class RawEngine:
    """Answers a ping, sends `response` to the next request, and then echoes all data in capitals."""

    def __init__(self) -> None:
        self.response = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"
        self.called, self.ready = asyncio.Event(), asyncio.Event()
        """`called` is set when the ping arrives. The ping is answered only after `ready` is set."""
        self.ready.set()
        self.left = asyncio.Event()
        """Set when the client has closed its connection."""
        self.head: list[bytes] = []
        self.body = b""

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        self.called.set()
        await self.ready.wait()
        writer.write(b"HTTP/1.1 200 OK\r\nApi-Version: 1.46\r\nContent-Length: 2\r\n\r\nOK")
        self.head = (await reader.readuntil(b"\r\n\r\n")).split(b"\r\n")[:-2]
        headers = {name.lower(): value for name, _, value in (line.partition(b": ") for line in self.head[1:])}
        if b"content-length" in headers:
            self.body = await reader.readexactly(int(headers[b"content-length"]))
        elif b"transfer-encoding" in headers:
            while size := int(await reader.readline(), 16):
                self.body += (await reader.readexactly(size + 2))[:-2]
            await reader.readline()
        writer.write(self.response)
        while data := await reader.read(1000):
            writer.write(data.upper())
        self.left.set()
        writer.close()


@pytest.fixture
async def raw_engine(node: FakeNode, tmp_path: Path) -> AsyncIterator[RawEngine]:
    """Replace the node's engine. Request this fixture before `session`, which stores the engine's URL."""
    engine, path = RawEngine(), tmp_path / "raw.sock"
    server = await asyncio.start_unix_server(engine.serve, path, limit=1 << 21)
    node.engine_url = f"unix://{path}"
    yield engine
    server.close()


async def send(path: Path, data: bytes) -> tuple[asyncio.StreamReader, asyncio.StreamWriter, bytes]:
    """Send `data` on a new connection. Return the connection and the response's first line and headers."""
    reader, writer = await asyncio.open_unix_connection(str(path))
    writer.write(data)
    return reader, writer, await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), 20)


@pytest.mark.parametrize("chunked", [False, True])
async def test_compressed_body_stays_compressed(raw_engine, session, socket_path, chunked):
    size = b"Transfer-Encoding: chunked" if chunked else b"Content-Length: %d" % len(ZIPPED)
    body = b"%x\r\n%b\r\n0\r\n\r\n" % (len(ZIPPED), ZIPPED) if chunked else ZIPPED
    head = b"POST /v1.44/build HTTP/1.1\r\nHost: docker\r\nContent-Encoding: gzip\r\n%b\r\n\r\n" % size
    _, writer, response = await send(socket_path, head + body)
    writer.close()
    assert response.startswith(b"HTTP/1.1 200")
    assert b"Content-Encoding: gzip" in raw_engine.head
    assert raw_engine.body == ZIPPED


async def test_repeated_headers_are_all_passed_on(raw_engine, session, socket_path):
    raw_engine.response = b"HTTP/1.1 200 OK\r\nWarning: one\r\nWarning: two\r\nContent-Length: 0\r\n\r\n"
    data = b"GET /v1.44/containers/json HTTP/1.1\r\nHost: docker\r\nX-Mine: 1\r\nX-Mine: 2\r\n\r\n"
    _, writer, response = await send(socket_path, data)
    writer.close()
    assert [line for line in raw_engine.head if line.startswith(b"X-Mine")] == [b"X-Mine: 1", b"X-Mine: 2"]
    assert [line for line in response.split(b"\r\n") if line.startswith(b"Warning")] == [
        b"Warning: one",
        b"Warning: two",
    ]


@pytest.mark.parametrize(
    ("target", "sent"),
    [
        (b"http://docker/v1.44/containers/json?all=1", b"/v1.44/containers/json?all=1"),
        (b"HTTP://docker/containers/json?all=1", b"/v1.46/containers/json?all=1"),
        (b"/v1.44/images/json?filters=a+b%2Bc%20d&x=%2f;y", b"/v1.44/images/json?filters=a+b%2Bc%20d&x=%2f;y"),
        (b"/v1.44/volumes/data#old", b"/v1.44/volumes/data%23old"),
    ],
    ids=["host", "host without version", "escapes", "number sign"],
)
async def test_engine_receives_the_requested_path_and_query(raw_engine, session, socket_path, target, sent):
    _, writer, response = await send(socket_path, b"GET %b HTTP/1.1\r\nHost: docker\r\n\r\n" % target)
    writer.close()
    assert response.startswith(b"HTTP/1.1 200")
    assert raw_engine.head[0] == b"GET %b HTTP/1.1" % sent


async def test_engine_receives_data_that_the_client_sends_before_the_response(raw_engine, session, socket_path):
    raw_engine.ready.clear()
    raw_engine.response = b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
    reader, writer = await asyncio.open_unix_connection(str(socket_path))
    head = b"POST /v1.44/exec/1/start HTTP/1.1\r\nHost: docker\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n"
    writer.write(head + b"Content-Length: 2\r\n\r\n{}")
    await asyncio.wait_for(raw_engine.called.wait(), 20)
    writer.write(b"hello ")
    await asyncio.sleep(0.1)
    raw_engine.ready.set()
    await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), 20)
    writer.write(b"world")
    writer.write_eof()
    assert await asyncio.wait_for(reader.read(), 20) == b"HELLO WORLD"
    assert raw_engine.body == b"{}"


async def test_raw_stream_carries_more_than_the_buffers_hold_in_both_directions(raw_engine, session, socket_path):
    raw_engine.response = b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\nfirst "
    request = b"POST /v1.44/containers/web/attach HTTP/1.1\r\nHost: docker\r\nContent-Length: 0\r\n\r\n"
    reader, writer, _ = await send(socket_path, request)
    writer.write(b"abc" * 1_000_000)
    writer.write_eof()
    assert await asyncio.wait_for(reader.read(), 60) == b"first " + b"ABC" * 1_000_000
    writer.close()


async def test_long_request_line_and_header_reach_the_engine(raw_engine, session, socket_path):
    """Queries can list many ids, and headers can contain credentials."""
    target, header = b"/v1.44/images/json?filters=" + b"a" * 500_000, b"X-Registry-Auth: " + b"b" * 500_000
    _, writer, response = await send(socket_path, b"GET %b HTTP/1.1\r\nHost: docker\r\n%b\r\n\r\n" % (target, header))
    writer.close()
    assert response.startswith(b"HTTP/1.1 200")
    assert raw_engine.head[0] == b"GET %b HTTP/1.1" % target
    assert header in raw_engine.head


async def test_client_can_close_a_log_stream_after_a_declined_upgrade(raw_engine, session, socket_path):
    """Some clients offer to upgrade every request to HTTP/2, which the engine declines."""
    raw_engine.response = b"HTTP/1.1 200 OK\r\nContent-Length: 1000\r\n\r\nsome of it"
    offer = b"Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABk\r\n\r\n"
    data = b"GET /v1.44/containers/web/logs?follow=1 HTTP/1.1\r\nHost: docker\r\n" + offer
    reader, writer, _ = await send(socket_path, data)
    assert await asyncio.wait_for(reader.readexactly(10), 20) == b"some of it"
    writer.close()
    await asyncio.wait_for(raw_engine.left.wait(), 20)


@pytest.mark.parametrize(
    "data",
    [
        b"POST /build?buildargs=s3cret HTTP/9.x\r\n\r\n",
        b"POST /build?buildargs=s3cret\x01 HTTP/1.1\r\n\r\n",
        b"POST /build HTTP/1.1\r\nX-Registry-Auth s3cret\r\n\r\n",
        b"POST /build?buildargs=" + b"s3cret" * 200_000 + b" HTTP/1.1\r\n\r\n",
    ],
    ids=["version", "character", "header", "length"],
)
async def test_log_does_not_quote_malformed_requests(session, socket_path, caplog, data):
    _, writer, response = await send(socket_path, data)
    writer.close()
    assert response.startswith(b"HTTP/1.0 400 ")
    assert "a request is not valid HTTP" in caplog.text
    assert "s3cret" not in caplog.text
