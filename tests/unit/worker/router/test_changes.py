"""How the agent changes the real HAProxy, and what it reports."""

import asyncio
import os
import signal
import socket
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest
import uvloop
from cryptography.hazmat.primitives.asymmetric import rsa

from core.clock import SECOND
from core.model.router_messages import RouteCertificate, RouterState
from core.model.routes import Route
from identity.keys import key_pem, new_key
from tests.support.ports import free_port
from tests.support.servers.haproxy import Backend, HAProxy, RouterNode, certificate, haproxy, node, service
from tests.support.waiting import eventually
from worker.router import config, folder
from worker.router.process import Process

__all__ = ["haproxy", "node"]
pytestmark = pytest.mark.programs("haproxy", "curl")
LOOP = asyncio.new_event_loop
ROUTE = Route("a.test", tls="off")


@asynccontextmanager
async def load(haproxy: HAProxy) -> AsyncIterator[Counter[int]]:
    """Send requests on keep-alive connections during the block, and count their statuses. Nothing is retried."""
    statuses: Counter[int] = Counter()
    stop = asyncio.Event()

    async def client() -> None:
        async with aiohttp.ClientSession(headers={"Host": "a.test"}) as session:
            while not stop.is_set():
                async with session.post(haproxy.url()) as response:
                    await response.read()
                    statuses[response.status] += 1

    async with asyncio.TaskGroup() as group:
        for _ in range(3):
            group.create_task(client())
        await eventually("the first response", lambda: statuses)
        yield statuses
        stop.set()


async def test_server_added_at_run_time_keeps_its_connections(node: RouterNode, haproxy: HAProxy):
    backend = await node.backend("task")
    await node.apply(service("web", [replace(ROUTE, idempotent=True)], backend))
    async with load(haproxy) as statuses:
        await eventually("100 responses", lambda: statuses[200] >= 100)
    assert haproxy.reloads == 0
    assert len(backend.connections) < 20


async def test_changes_and_reloads_lose_no_request_and_no_count(node: RouterNode, haproxy: HAProxy):
    backends = [await node.backend(f"task{number}") for number in range(3)]
    await node.apply(service("web", [ROUTE], backends[0]))
    async with load(haproxy) as statuses:
        for number in range(20):
            other = service("other", [Route(f"h{number}.test")], backends[0])
            web = service("web", [ROUTE], backends[number % 3])
            await node.apply(other, web, certificates=[certificate(f"h{number}.test")])
        assert haproxy.reloads == 0
        for _ in range(3):
            await node.reload()
    assert set(statuses) == {200}
    assert await node.totals("web") == {"requests": statuses[200]}
    await eventually("the old workers have ended", lambda: len(haproxy.workers()) == 1)


@pytest.mark.parametrize("reloads", [0, 1])
async def test_removed_server_drains_and_gets_no_request_of_an_open_connection(node, haproxy, reloads: int):
    old, new, own = await node.backend("old"), await node.backend("new"), [certificate("a.test")]
    await node.apply(service("web", [ROUTE], old), certificates=own)
    async with aiohttp.ClientSession(headers={"Host": "a.test"}) as session:

        async def ask(scheme: str, port: int) -> tuple[str, str, str]:
            name = "a.test" if scheme == "https" else None
            response = await session.post(f"{scheme}://127.0.0.1:{port}/", ssl=False, server_hostname=name)
            found = await response.json(content_type=None)
            return found["task"], found["headers"]["x-forwarded-proto"], found["headers"]["x-forwarded-for"]

        ports = {"http": haproxy.http, "https": haproxy.https}
        for scheme, port in ports.items():
            await ask(scheme, port)
        held = asyncio.create_task(haproxy.curl("http://a.test/hold"))
        await old.holding.wait()
        ack = await node.apply(service("web", [ROUTE], new), certificates=own, https_port=443 + reloads)
        assert (ack.draining, haproxy.reloads) == (("old",), reloads)
        for scheme, port in ports.items():
            assert await ask(scheme, port) == ("new", scheme, "127.0.0.1")
    old.release.set()
    assert (await held).json["task"] == "old"
    await eventually("the task has drained", lambda: not node.acks[-1].draining)
    assert await node.totals("web") == {"requests": 5}


async def test_rejected_certificates_and_wrong_routes_break_nothing_else(node: RouterNode, haproxy: HAProxy):
    good, chain = certificate("a.test"), certificate("b.test").pem.partition(b"-----END PRIVATE KEY-----")[2]
    pems = {
        "mismatch": key_pem(new_key()) + chain,
        "no-key": chain,
        "text": b"\n\ndisable frontend routes\n",
        "damaged": b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n\ndisable frontend routes\n",
        "large": good.pem * 40,
        "weak": certificate("weak.test", key=rsa.generate_private_key(65537, 1024)).pem,
    }
    bad = [RouteCertificate(name, (f"{name}.test",), pem) for name, pem in pems.items()]
    web = service("web", [Route("a.test")], await node.backend("web"))
    wrong = service("wrong", [Route("a.test"), Route("b.test\n  bind :1")])
    first = await node.apply(web, wrong, certificates=[*bad, good])
    await node.restart_daemon()
    for ack in (first, await node.reload()):
        assert [error.id for error in ack.errors] == ["wrong", "wrong", *pems]
        assert not any(good.pem.split(b"\n")[1].decode() in error.message for error in ack.errors)
        assert (await haproxy.curl("https://a.test/")).json["task"] == "web"
    assert (await node.apply(web, certificates=[good])).errors == ()


async def test_certificate_is_renewed_and_removed_and_leaves_no_file(node: RouterNode, haproxy: HAProxy):
    for change in (node.reload, node.restart_daemon, node.reload):
        renewed = certificate("a.test")
        await node.apply(certificates=[renewed])
        assert renewed.pem.endswith(await haproxy.served_certificate("a.test") or b"none")
        await change()
    await node.apply()
    assert await haproxy.served_certificate("a.test") == b""
    assert [path.name for path in haproxy.folder.rglob("*.pem")] == ["placeholder.pem"]


async def test_more_routes_than_spare_backends_are_served(node: RouterNode, haproxy: HAProxy):
    backend = await node.backend("web")
    for count in (40, 600, 610):
        await node.apply(service("web", [replace(ROUTE, host=f"h{number}.test") for number in range(count)], backend))
        assert (await haproxy.curl(f"http://h{count - 1}.test/")).status == 200
    assert haproxy.reloads == 1


async def test_restarted_daemon_changes_nothing_until_it_has_a_state(node: RouterNode, haproxy: HAProxy):
    await node.apply(service("web", [ROUTE], await node.backend("old")))
    await haproxy.curl("http://a.test/")
    assert await node.totals("web") == {"requests": 1}
    await node.restart_daemon()
    assert (await haproxy.curl("http://a.test/")).json["task"] == "old"
    assert haproxy.reloads == 0
    await node.apply(service("web", [ROUTE], await node.backend("new")))
    assert (await haproxy.curl("http://a.test/")).json["task"] == "new"
    assert await node.totals("web") == {"requests": 2}


async def test_stopping_router_finishes_its_requests_beside_a_new_one(node: RouterNode, haproxy: HAProxy):
    backend = await node.backend("old")
    await node.apply(service("web", [ROUTE], backend))
    held = asyncio.create_task(haproxy.curl("http://a.test/hold"))
    await backend.holding.wait()
    second = await node.start("router2")
    await node.proxy.before_stop("router1")
    haproxy.process.send_signal(signal.SIGUSR1)
    ack = await node.apply(service("web", [ROUTE], await node.backend("new")), https_port=1)
    assert (ack.errors, ack.draining) == ((), ("old",))
    assert (await second.curl("http://a.test/")).json["task"] == "new"
    backend.release.set()
    assert (await held).status == 200
    assert await haproxy.process.wait() == 0
    assert await node.totals("web") == {"requests": 2}


async def test_killed_router_delays_no_ack(node: RouterNode, haproxy: HAProxy):
    os.killpg(haproxy.process.pid, signal.SIGKILL)
    await haproxy.process.wait()
    await node.proxy.apply(RouterState(version=7))
    await eventually("the ack", lambda: (node.acks[-1].version, node.acks[-1].errors) == (7, ()))


async def test_command_on_a_closed_connection_raises_connection_error(haproxy: HAProxy):
    async def ask_after_close() -> None:
        process = await Process.connect(haproxy.folder)
        process.close()
        await asyncio.sleep(0.01)
        await process.read_info()

    with pytest.raises(ConnectionError):
        await asyncio.to_thread(uvloop.run, ask_after_close())  # the daemon's event loop


async def test_rejected_configuration_is_reported_and_retried(node: RouterNode, haproxy: HAProxy):
    placeholder = haproxy.folder / "config/placeholder.pem"
    placeholder.rename(haproxy.folder / "aside")
    ack = await node.proxy.apply(RouterState(version=7))
    assert ack.version == node.state.version
    assert "rejects its configuration" in ack.errors[0].message
    assert "placeholder.pem" in haproxy.output
    assert (await haproxy.curl("http://a.test/")).status == 404
    (haproxy.folder / "aside").rename(placeholder)
    await eventually("the ack", lambda: (node.acks[-1].version, node.acks[-1].errors) == (7, ()))


async def test_traffic_separates_canaries_and_includes_the_routers_own_errors(node: RouterNode, haproxy: HAProxy):
    old, new = await node.backend("old"), await node.backend("new", status=500)
    await node.apply(
        service("empty", [Route("b.test", tls="off")]), service("web", [ROUTE], old, canaries=[new], share=50)
    )
    for url in ("http://a.test/", "http://b.test/"):
        for _ in range(2):
            await haproxy.curl(url, "-HExpect: 100-continue", "-dx")
    assert await node.totals("web") == {"requests": 1}
    assert await node.totals("web", is_canary=True) == {"requests": 1, "server_errors": 1}
    assert await node.totals("empty") == {"requests": 2, "server_errors": 2}
    await node.apply(service("web", [ROUTE], old))
    held = asyncio.create_task(haproxy.curl("http://a.test/hold?status=404"))
    await old.holding.wait()
    await asyncio.sleep(0.05)
    old.release.set()
    await held
    assert await node.totals("web") == {"requests": 2, "client_errors": 1}
    assert node.traffic[-1].route_key == "a.test/"
    assert node.traffic[-1].latency > SECOND // 100


async def test_request_that_the_client_gives_up_counts_only_as_an_abort(node: RouterNode, haproxy: HAProxy):
    backend = await node.backend("task")
    await node.apply(service("web", [ROUTE], backend))
    _, writer = await asyncio.open_connection("127.0.0.1", haproxy.http)
    writer.write(b"GET /hold HTTP/1.1\r\nHost: a.test\r\n\r\n")
    await backend.holding.wait()
    writer.close()
    await eventually("the report", lambda: node.traffic)
    assert [(part.requests, part.server_errors, part.aborts) for part in node.traffic] == [(0, 0, 1)]


async def test_wrong_port_is_reported_without_any_request(node: RouterNode, haproxy: HAProxy):
    wrong = Backend("task", free_port())
    await node.apply(service("web", [ROUTE], wrong))
    await eventually("the report", lambda: node.traffic and node.traffic[-1].refusing == ("task",))
    assert "Connection refused" in haproxy.output
    async with await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", wrong.port):
        await eventually("the next report", lambda: node.traffic[-1].refusing == ())


async def test_wrong_port_is_reported_at_once_if_it_returns_after_a_revert(node: RouterNode, haproxy: HAProxy):
    right, wrong = await node.backend("task"), Backend("task", free_port())
    await node.apply(service("web", [ROUTE], wrong))
    await eventually("the report", lambda: node.traffic and node.traffic[-1].refusing == ("task",))
    await node.apply(service("web", [ROUTE], right))
    await asyncio.sleep(2)  # HAProxy then postpones the check of the removed server
    assert node.traffic[-1].refusing == ()
    await node.apply(service("web", [ROUTE], wrong))
    assert node.traffic[-1].refusing == ("task",)


async def test_link_in_place_of_a_socket_is_not_followed(tmp_path: Path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # the path of a socket must be short
    (tmp_path / config.SOCKET_FOLDER).mkdir()
    with socket.socket(socket.AF_UNIX) as other:
        other.bind("other")
        other.listen()
        (tmp_path / config.WORKER_SOCKET).symlink_to(tmp_path / "other")
        with pytest.raises(OSError, match="not a socket"):
            await folder.connect(tmp_path / config.WORKER_SOCKET)
