"""The health address, which load balancers ask."""

import asyncio
import os
import signal
import socket

import pytest

from core.model.routes import Route
from core.settings.proxy_protocol import DRAINED
from core.settings.routes import HEALTH_PATH, LOCAL_HEALTH_PATH
from ingress.relay.proxy_protocol import proxy_header
from tests.support.ports import free_port
from tests.support.servers.haproxy import HAProxy, RouterNode, certificate, haproxy, node, service
from worker.router import proxy
from worker.router.layout import PEERS

__all__ = ["haproxy", "node"]
pytestmark = pytest.mark.programs("haproxy", "curl")
LOOP = asyncio.new_event_loop


async def status_through_relay(haproxy: HAProxy, request: str, authority: str = "") -> int:
    """Return the response's status, once the router has closed the connection."""
    reader, writer = await asyncio.open_connection("127.0.0.1", haproxy.http_proxied)
    writer.write(proxy_header(2, ("192.0.2.9", 4000), ("192.0.2.1", 80), authority) + f"{request}\r\n\r\n".encode())
    response = await asyncio.wait_for(reader.read(), 30)
    writer.close()
    return int(response.split()[1])


async def wait_for_health(haproxy: HAProxy, status: int) -> None:
    async with asyncio.timeout(30):
        while (await haproxy.curl(f"http://a.test{HEALTH_PATH}")).status != status:  # noqa: ASYNC110
            await asyncio.sleep(0.1)


async def test_any_host_has_the_address_but_only_over_http(node: RouterNode, haproxy: HAProxy) -> None:
    routes = (Route("plain.test", tls="off"), Route("tls.test"), Route("closed.test", allow=("198.51.100.1",)))
    backend = await node.backend("web", status=418)
    await node.apply(service("web", routes, backend), certificates=[certificate("tls.test")])
    for host in ("plain.test", "tls.test", "closed.test", "192.0.2.1"):
        assert await status_through_relay(haproxy, f"GET {HEALTH_PATH} HTTP/1.1\r\nHost: {host}") == 200
    assert await status_through_relay(haproxy, f"HEAD {HEALTH_PATH}?probe=1 HTTP/1.0") == 200
    assert (await haproxy.curl(f"http://plain.test{HEALTH_PATH}y")).status == 418
    assert (await haproxy.curl(f"https://tls.test{HEALTH_PATH}")).status == 418


async def test_drained_node_fails_the_check_and_still_serves(node: RouterNode, haproxy: HAProxy) -> None:
    await node.apply(service("web", [Route("a.test", tls="off")], await node.backend("web")))
    assert await status_through_relay(haproxy, f"GET {HEALTH_PATH} HTTP/1.0", DRAINED) == 503
    assert await status_through_relay(haproxy, "GET / HTTP/1.0\r\nHost: a.test", DRAINED) == 200


async def test_check_fails_while_no_peer_responds_also_without_a_daemon(node: RouterNode, haproxy: HAProxy) -> None:
    port = free_port(2)
    node.proxy.set_peers((f"127.0.0.1:{port}", f"127.0.0.1:{port + 1}"))
    await wait_for_health(haproxy, 503)
    await node.apply()
    assert (haproxy.reloads, node.traffic, node.acks[-1].draining) == (0, [], ())
    await node.reload()
    await node.stop_daemon()
    await wait_for_health(haproxy, 503)
    with socket.create_server(("127.0.0.1", port)):
        await wait_for_health(haproxy, 200)
    await wait_for_health(haproxy, 503)


async def test_check_passes_once_the_cluster_has_given_up_the_peers(node: RouterNode, haproxy: HAProxy) -> None:
    node.proxy.set_peers((f"127.0.0.1:{free_port()}",))
    await wait_for_health(haproxy, 503)
    assert (await haproxy.curl(f"http://a.test{LOCAL_HEALTH_PATH}")).status == 200
    assert (await haproxy.curl("http://a.test/", f"-HHost: {PEERS}")).status in (400, 404)
    node.proxy.set_peers(())
    await wait_for_health(haproxy, 200)


async def test_only_a_router_that_does_not_respond_counts_as_hung(node, haproxy, monkeypatch):
    monkeypatch.setattr(proxy, "_PROBE_PERIOD", 0.4)
    hung = asyncio.create_task(node.proxy.until_hung("router1"))
    await node.reload()
    await asyncio.wait([hung], timeout=2)
    assert not hung.done()
    os.killpg(haproxy.process.pid, signal.SIGSTOP)
    await asyncio.wait_for(hung, 60)
