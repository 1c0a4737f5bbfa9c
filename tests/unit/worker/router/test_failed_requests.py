"""A task gets a request, and ends the connection without a response."""

import asyncio
import signal
import socket
import struct
import subprocess
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

import pytest

from core.model.routes import Route
from tests.support.lab.routes import curl_command
from tests.support.ports import free_port
from tests.support.servers.haproxy import Backend, HAProxy, RouterNode, certificate, haproxy, node, service
from tests.support.waiting import eventually

__all__ = ["haproxy", "node"]
pytestmark = pytest.mark.programs("haproxy", "curl")
LOOP = asyncio.new_event_loop
ROUTE = Route("a.test")
UPLOAD = 4 << 20
VERSIONS = pytest.mark.parametrize("version", ["--http1.1", "--http2"])


@dataclass
class Shop:
    """Responds to `/`. It records other requests, and ends their connections. Only for `/upload` it reads the body."""

    backend: Backend
    orders: list[str] = field(default_factory=list)
    connections: int = 0

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError, EOFError):
            head = await reader.readuntil(b"\r\n\r\n")
            self.connections += 1
            while (path := head.split()[1].decode()) == "/":
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
                head = await reader.readuntil(b"\r\n\r\n")
            if path == "/upload":
                await reader.readexactly(UPLOAD)
            self.orders.append(path)
            if path == "/reset":
                writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            if path == "/half":
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nx")
                await asyncio.sleep(0.05)
            if path == "/refuse":
                writer.write(b"HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
                await reader.read()
        writer.close()


@pytest.fixture
async def shop() -> AsyncIterator[Shop]:
    made = Shop(Backend("shop", free_port()))
    async with await asyncio.start_server(made.serve, "127.0.0.1", made.backend.port):
        yield made


async def statuses(haproxy: HAProxy, paths: list[str], *flags: str) -> list[int]:
    """Request the paths one after the other, with one curl, which reuses its connection."""
    *first, last = (f"https://a.test{path}" for path in paths)
    command = curl_command(f"127.0.0.1:{haproxy.https}", last, *flags, "-w%{stderr}%{http_code} ", *first)
    return list(map(int, (await asyncio.to_thread(subprocess.run, command, capture_output=True)).stderr.split()))


async def get_then_post(haproxy: HAProxy, path: str, version: str) -> list[int]:
    """Get `/`, and post to the path on the same connection. Return the statuses."""
    target, flags = f"127.0.0.1:{haproxy.https}", (version, "-w%{stderr}%{http_code} ")
    _, _, *post = curl_command(target, f"https://a.test{path}", *flags, "-dx")
    command = [*curl_command(target, "https://a.test/", *flags), "--next", *post]
    return list(map(int, (await asyncio.to_thread(subprocess.run, command, capture_output=True)).stderr.split()))


@VERSIONS
@pytest.mark.parametrize("end", ["/close", "/reset"])
async def test_post_is_carried_out_once_gets_502_and_is_one_error(node, haproxy, shop, version: str, end: str):
    await node.apply(service("web", [ROUTE], shop.backend), certificates=[certificate("a.test")])
    assert await statuses(haproxy, ["/", "/"]) == [200, 200]  # leaves an idle connection to the task
    assert await statuses(haproxy, [end, "/", end, "/", end], version, "-XPOST") == [502, 200, 502, 200, 502]
    assert shop.orders == [end] * 3
    assert await node.totals("web") == {"requests": 7, "server_errors": 3}


@VERSIONS
async def test_get_that_ends_a_canary_is_one_error(node: RouterNode, haproxy: HAProxy, shop: Shop, version: str):
    web = service("web", [Route("a.test", idempotent=True)], Backend("old", 1), canaries=[shop.backend], share=100)
    await node.apply(web, certificates=[certificate("a.test")])
    assert await statuses(haproxy, ["/", "/close", "/", "/reset"], version) == [200, 502, 200, 502]
    assert shop.orders == ["/close", "/reset"]
    assert await node.totals("web", is_canary=True) == {"requests": 4, "server_errors": 2}


@VERSIONS
@pytest.mark.parametrize("end", ["/close", "/reset"])
async def test_each_get_that_a_task_drops_is_an_error_also_if_the_client_repeats_it(node, haproxy, shop, version, end):
    await node.apply(service("web", [ROUTE], shop.backend), certificates=[certificate("a.test")])
    await statuses(haproxy, ["/", end], version)
    await eventually("the reports", lambda: sum(part.server_errors for part in node.traffic) >= len(shop.orders))
    assert await node.totals("web") == {"requests": 1 + len(shop.orders), "server_errors": len(shop.orders)}


async def serve_h2c(orders: list[bytes], reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Respond with 200 to HTTP/2 requests without a body. Record a body, and end the connection."""
    data, headers, settings = 0, 1, 4
    end_stream, ack, end_headers = 1, 1, 4

    def send(kind: int, flags: int, stream: int, payload: bytes = b"") -> None:
        writer.write(struct.pack("!xHBBI", len(payload), kind, flags, stream) + payload)

    with suppress(OSError, EOFError):
        await reader.readuntil(b"SM\r\n\r\n")
        send(settings, 0, 0)
        while True:
            size, kind, flags, stream = struct.unpack("!xHBBI", await reader.readexactly(9))
            payload = await reader.readexactly(size)
            if kind == settings and not flags & ack:
                send(settings, ack, 0)
            if kind == headers and flags & end_stream:
                send(headers, end_stream | end_headers, stream, b"\x88")  # the status 200 in HPACK
            if kind == data:
                orders.append(payload)
                break
    writer.close()


@VERSIONS
async def test_post_to_an_h2c_task_is_carried_out_once_and_gets_502(node: RouterNode, haproxy: HAProxy, version: str):
    backend, orders = Backend("shop", free_port()), []
    async with await asyncio.start_server(partial(serve_h2c, orders), "127.0.0.1", backend.port):
        web = service("web", [Route("a.test", protocol="h2c")], backend)
        await node.apply(web, certificates=[certificate("a.test")])
        assert await statuses(haproxy, ["/", "/"], version, "-XPOST") == [200, 200]
        assert await get_then_post(haproxy, "/", version) == [200, 502]
    assert orders == [b"x"]


@VERSIONS
async def test_post_does_not_take_the_open_connection_of_a_get(node, haproxy, shop, version: str):
    await node.apply(service("web", [ROUTE], shop.backend), certificates=[certificate("a.test")])
    assert await get_then_post(haproxy, "/close", version) == [200, 502]
    assert shop.orders == ["/close"]


async def test_upgrade_during_a_canary_update_keeps_its_connection_header(node: RouterNode, haproxy: HAProxy):
    canary = await node.backend("new")
    await node.apply(service("web", [Route("a.test", tls="off")], Backend("old", 1), canaries=[canary], share=100))
    response = await haproxy.curl("http://a.test/", "-HConnection: upgrade", "-HUpgrade: chat")
    assert response.json["headers"]["connection"] == "upgrade"


async def test_response_that_breaks_off_is_one_error(node: RouterNode, haproxy: HAProxy, shop: Shop):
    await node.apply(service("web", [ROUTE], shop.backend), certificates=[certificate("a.test")])
    await statuses(haproxy, ["/half"] * 4, "-XPOST")
    assert shop.orders == ["/half"] * 4
    assert await node.totals("web") == {"requests": 4, "server_errors": 4}


async def test_small_post_is_not_repeated_if_the_task_ends_before_it_reads_the_body(node, haproxy, shop):
    await node.apply(service("web", [ROUTE], shop.backend), certificates=[certificate("a.test")])
    assert await statuses(haproxy, ["/reset"] * 100, "--http2", "-dx") == [502] * 100
    assert len(shop.orders) == 100


@VERSIONS
@pytest.mark.parametrize(("path", "status"), [("/upload", 502), ("/refuse", 413)])
async def test_upload_is_not_repeated(node, haproxy, shop, version: str, path: str, status: int, tmp_path):
    await node.apply(service("web", [ROUTE], shop.backend), certificates=[certificate("a.test")])
    (tmp_path / "body").write_bytes(bytes(UPLOAD))
    found = await statuses(haproxy, [path] * 5, version, "-HExpect:", "--data-binary", f"@{tmp_path}/body")
    assert (shop.orders, found) == ([path] * 5, [status] * 5)


def refuses(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) != 0


async def test_post_whose_body_arrives_after_the_stop_signal_is_served(node: RouterNode, haproxy: HAProxy):
    await node.apply(service("web", [Route("a.test", tls="off")], await node.backend("task")))
    reader, writer = await asyncio.open_connection("127.0.0.1", haproxy.http)
    writer.write(b"POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n")
    assert b" 100 " in await reader.readuntil(b"\r\n\r\n")

    def stop() -> bool:
        haproxy.process.send_signal(signal.SIGUSR1)  # right after its start, the master of 3.0 can miss a signal
        return refuses(haproxy.http)

    await eventually("the listeners are closed", stop)
    writer.write(b"x")
    assert b" 200 " in await reader.readline()
    writer.close()


async def test_only_idempotent_route_reuses_connections_for_posts(node: RouterNode, haproxy: HAProxy, shop: Shop):
    own = [certificate("a.test")]
    await node.apply(service("web", [ROUTE], shop.backend), certificates=own)
    assert await statuses(haproxy, ["/"] * 20, "-XPOST") == [200] * 20
    assert shop.connections == 20
    await node.apply(service("web", [Route("a.test", idempotent=True)], shop.backend), certificates=own)
    assert await statuses(haproxy, ["/"] * 20, "-XPOST") == [200] * 20
    assert shop.connections < 25


@VERSIONS
async def test_posts_that_the_client_gives_up_count_once_as_aborts(node: RouterNode, haproxy: HAProxy, version: str):
    backend = await node.backend("task")
    await node.apply(service("web", [ROUTE], backend), certificates=[certificate("a.test")])
    for _ in range(3):
        await haproxy.curl("https://a.test/hold", version, "-dx", "--max-time", "0.3")
    await eventually("the reports", lambda: sum(part.aborts for part in node.traffic) >= 3)
    assert await node.totals("web") == {}
    assert sum(part.aborts for part in node.traffic) == 3


@VERSIONS
@pytest.mark.parametrize("end", ["/close", "/reset", "/half"])
async def test_dropped_post_is_an_error_of_the_sample_or_has_broken_off(node, haproxy, shop, version, end):
    await node.apply(service("web", [ROUTE], shop.backend), certificates=[certificate("a.test")])
    await statuses(haproxy, ["/", end], version, "-XPOST")
    errors = [request for request in await node.sample() if request.outcome.name == "SERVER_ERROR"]
    assert len(errors) + sum(part.broken_off for part in node.traffic) == 1
