"""The PROXY protocol of load balancers in the real HAProxy, directly and through a relay."""

import asyncio
import json
import socket
import ssl
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection

import pytest

from core.model.routes import Route
from core.settings.proxy_protocol import DRAINED
from core.settings.routes import HEALTH_PATH, LOCAL_HEALTH_PATH
from ingress.relay.proxy_protocol import SIGNATURE, proxy_header
from tests.support.servers.haproxy import HAProxy, RouterNode, certificate, haproxy, node, service

__all__ = ["haproxy", "node"]
pytestmark = pytest.mark.programs("haproxy", "curl")
LOOP = asyncio.new_event_loop
BALANCER, STRANGER, VISITOR = "127.0.0.9", "127.0.0.10", "198.51.100.7"
WITHOUT_ADDRESS = SIGNATURE + b"\x20\0\0\0"
WAYS = pytest.mark.parametrize("relay", [None, "", DRAINED], ids=["kernel", "relay", "drained"])


def header_for(client: str, version: int = 2, authority: str = "") -> bytes:
    return proxy_header(version, (client, 4000), ("::1" if ":" in client else "127.0.0.1", 80), authority)


@contextmanager
def connected(
    haproxy: HAProxy, source: str, relay: str | None, header: bytes = b"", tls: bool = False
) -> Iterator[HTTPConnection]:
    """Connect from `source`, or through a relay that sends the authority `relay`."""
    if relay is None:
        sock = socket.create_connection(("127.0.0.1", haproxy.http + tls), 30, (source, 0))
    else:
        sock = socket.create_connection(("127.0.0.1", haproxy.http_proxied + tls), 30)
        sock.sendall(header_for(source, authority=relay))
    sock.sendall(header)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with closing(HTTPConnection("a.test")) as connection:
        connection.auto_open = 0
        connection.sock = context.wrap_socket(sock, server_hostname="a.test") if tls else sock
        yield connection


async def ask(connection: HTTPConnection, path: str = "/", method: str = "GET") -> int | set[str]:
    """Return the client's addresses in the headers that the task gets, or the status of the router's own response."""
    forged = ("x-real-ip", "x_real_ip", "x-real_ip", "x_real-ip", "x-forwarded-for")
    connection.request(method, path, headers=dict.fromkeys(forged, "203.0.113.1"))
    response = await asyncio.to_thread(connection.getresponse)
    body = await asyncio.to_thread(response.read)
    if not body.startswith(b"{"):
        return response.status
    headers = json.loads(body)["headers"]
    return {headers["x-real-ip"], *(headers[name] for name in forged if name in headers)}


async def serve(node: RouterNode, *balancers: str) -> None:
    routes = [Route("a.test", tls="off"), Route("a.test", "/admin", tls="off", allow=(VISITOR,))]
    web = service("web", routes, await node.backend("web"))
    await node.apply(web, certificates=[certificate("a.test")], proxy_protocol_from=balancers)


@WAYS
async def test_only_a_named_balancer_names_the_visitor(node, haproxy, relay):
    await serve(node, BALANCER)
    for version, tls in ((1, False), (2, relay != DRAINED)):
        with connected(haproxy, BALANCER, relay, header_for(VISITOR, version), tls) as connection:
            assert await ask(connection, "/admin") == {VISITOR}
            assert await ask(connection, "/admin", "POST") == {VISITOR}
        with connected(haproxy, STRANGER, relay, tls=tls) as connection:
            assert await ask(connection) == {STRANGER}
    with connected(haproxy, BALANCER, relay, header_for("2001:db8::1")) as connection:
        assert await ask(connection) == {"2001:db8::1"}
        assert await ask(connection, "/admin") == 403
    mapped = f"PROXY TCP6 ::ffff:{VISITOR} ::ffff:127.0.0.1 4000 80\r\n".encode()
    with connected(haproxy, BALANCER, relay, mapped) as connection:
        assert await ask(connection, "/admin") == {VISITOR}
    for source, before in ((STRANGER, b""), (BALANCER, header_for(BALANCER))):
        with connected(haproxy, source, relay, before + header_for(VISITOR, 1)) as connection:
            assert connection.sock.recv(12) == b"HTTP/1.1 400"
    with connected(haproxy, BALANCER, relay) as connection, pytest.raises(ConnectionError):
        await ask(connection)


@WAYS
async def test_health_addresses_accept_the_header(node, haproxy, relay):
    await serve(node, BALANCER)
    for source, header in ((BALANCER, header_for(BALANCER, 1)), (BALANCER, WITHOUT_ADDRESS), (STRANGER, b"")):
        for path in (HEALTH_PATH, LOCAL_HEALTH_PATH):
            with connected(haproxy, source, relay, header) as connection:
                assert await ask(connection, path) == (503 if relay == DRAINED else 200)


@pytest.mark.parametrize("relay", [None, ""], ids=["kernel", "relay"])
async def test_open_connections_outlast_changes_of_the_balancers(node, haproxy, relay):
    await serve(node)
    for header, client, balancers in ((b"", BALANCER, [BALANCER]), (header_for(VISITOR), VISITOR, [])):
        with connected(haproxy, BALANCER, relay, header, tls=True) as connection:
            assert await ask(connection) == {client}
            await serve(node, *balancers)
            assert await ask(connection) == {client}
