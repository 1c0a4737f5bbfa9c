"""The real HAProxy on loopback, controlled by the agent's `Proxy`, and servers behind it."""

import asyncio
import datetime
import hashlib
import json
import os
import signal
import ssl
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from cryptography import x509
from cryptography.hazmat.primitives import hashes

from core.model.requests import SampledRequest
from core.model.router_messages import (
    RouteCertificate,
    RoutedService,
    RouterAck,
    RouterSettings,
    RouterState,
    RouterTraffic,
    RouteServer,
    RouteTraffic,
)
from core.model.routes import Route
from identity.certificates import to_pem
from identity.keys import key_pem, new_key
from tests.support.lab.routes import Response, curl_command, curl_response
from tests.support.ports import free_port
from worker.router import config
from worker.router.proxy import Proxy

SETTINGS = RouterSettings(http_port=80, https_port=443, tls=True)
PATH = f"{os.environ['PATH']}:/usr/sbin"


def certificate(*hosts: str, key: Any = None) -> RouteCertificate:
    """Return a self-signed certificate, whose id is its first host."""
    key, now = key or new_key(), datetime.datetime.now(datetime.UTC)
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, hosts[0])])
    day = datetime.timedelta(days=1)
    builder = x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number(), now - day, now + day)
    builder = builder.add_extension(x509.SubjectAlternativeName(list(map(x509.DNSName, hosts))), critical=False)
    return RouteCertificate(hosts[0], hosts, key_pem(key) + to_pem(builder.sign(key, hashes.SHA256())))


@dataclass
class Backend:
    """An HTTP server that reports its name and the request. `/ws` echoes.

    `/hold` waits for `release` before its response, and `/stream` in the middle of it. `size` is the length of a body.
    """

    name: str
    port: int
    status: int = 200
    hangs: bool = False
    holding: asyncio.Event = field(default_factory=asyncio.Event)
    release: asyncio.Event = field(default_factory=asyncio.Event)
    connections: set[object] = field(default_factory=set)
    received: list[tuple[str, str]] = field(default_factory=list)
    """The path of each request, and the digest of its body if the query has `read`."""

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        self.connections.add(request.transport)
        digest = hashlib.sha256(await request.content.read()).hexdigest() if "read" in request.query else ""
        self.received.append((request.path, digest))
        if request.path == "/ws":
            socket = web.WebSocketResponse()
            await socket.prepare(request)
            async for message in socket:
                await socket.send_str(f"{self.name} {message.data}")
            return socket
        if request.path == "/stream":
            stream = web.StreamResponse(headers={"Content-Type": request.query["type"]})
            await stream.prepare(request)
            await stream.write(b"data: first\n\n")
            await self.release.wait()
            await stream.write(b"data: last\n\n")
            return stream
        if size := request.query.get("size"):
            return web.Response(text="x" * int(size), status=self.status, content_type=request.query["type"])
        if location := request.headers.get("X-Redirect"):
            return web.Response(status=302, headers={"Location": location})
        if request.path == "/hold" or self.hangs:
            self.holding.set()
            await self.release.wait()
        headers = {name.lower(): ", ".join(request.headers.getall(name)) for name in request.headers}
        found = {"task": self.name, "path": request.raw_path, "headers": headers}
        cookies = [("Set-Cookie", f"c{number}={'x' * 4000}") for number in range(int(request.query.get("cookies", 0)))]
        status = int(request.query.get("status", self.status))
        content_type = request.query.get("type", "text/plain")
        return web.Response(text=json.dumps(found), status=status, headers=cookies, content_type=content_type)


def service(
    name: str, routes: Iterable[Route], *stable: Backend, canaries: Iterable[Backend] = (), share: int = 0
) -> RoutedService:
    routes = tuple(replace(route, port=route.port or 80) for route in routes)
    servers = tuple(
        RouteServer(backend.name, "127.0.0.1", is_canary, {route.key: backend.port for route in routes})
        for is_canary, backends in ((False, stable), (True, canaries))
        for backend in backends
    )
    return RoutedService(name, name, routes, servers, share)


@dataclass
class HAProxy:
    """The HAProxy process of one router task."""

    process: asyncio.subprocess.Process
    folder: Path
    http: int
    https: int
    http_proxied: int

    @property
    def output(self) -> str:
        return (self.folder / "output").read_text()

    @property
    def reloads(self) -> int:
        return self.output.count("Reloading HAProxy")

    def url(self, path: str = "/") -> str:
        return f"http://127.0.0.1:{self.http}{path}"

    def workers(self) -> list[str]:
        return Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split()

    async def wait_for_peer_timeout(self) -> None:
        """Wait until a new HAProxy hands its tables over at a reload. For 5 s, it expects to get some itself."""
        await asyncio.sleep(6)

    async def curl(self, url: str, *flags: str) -> Response:
        port = self.https if url.startswith("https:") else self.http
        command = curl_command(f"127.0.0.1:{port}", url, "--path-as-is", *flags)
        process = await asyncio.create_subprocess_exec(*command, stdout=-1, stderr=-1)
        return curl_response(*await process.communicate())

    async def served_certificate(self, name: str | None) -> bytes:
        """Return the certificate for this server name in PEM; empty if the handshake fails."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        try:
            _, writer = await asyncio.open_connection("127.0.0.1", self.https, ssl=context, server_hostname=name)
        except ssl.SSLError:
            return b""
        found = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
        writer.transport.abort()
        return ssl.DER_cert_to_PEM_cert(found).encode()


class RouterNode:
    """A node's `Proxy`, with what it has reported."""

    def __init__(self, root: Path, stack: AsyncExitStack) -> None:
        self._root, self._stack = root, stack
        self.state = RouterState(settings=SETTINGS)
        self.acks: list[RouterAck] = []
        self.traffic: list[RouteTraffic] = []
        self.sampled: dict[int, SampledRequest] = {}
        self.outliers: tuple[str, ...] = ()
        self._start_daemon()

    def _start_daemon(self) -> None:
        self.proxy = Proxy(self._root)
        self._running = asyncio.create_task(self.proxy.run(self.acks.append, self._take))

    def _take(self, traffic: RouterTraffic) -> None:
        self.traffic += traffic.routes
        self.sampled |= {request.id: request for sample in traffic.samples for request in sample.requests}
        self.outliers = traffic.outliers

    async def sample(self) -> list[SampledRequest]:
        """Return all sampled requests in their order, including those of this moment."""
        await self.proxy.apply(self.state)
        return sorted(self.sampled.values(), key=lambda request: request.started_at)

    async def stop_daemon(self) -> None:
        self._running.cancel()
        with suppress(asyncio.CancelledError):
            await self._running

    async def restart_daemon(self) -> None:
        await self.stop_daemon()
        self._start_daemon()

    async def apply(
        self, *services: RoutedService, certificates: Iterable[RouteCertificate] = (), **settings: Any
    ) -> RouterAck:
        self.state = RouterState(self.state.version + 1, replace(SETTINGS, **settings), services, tuple(certificates))
        ack = await self.proxy.apply(self.state)
        assert ack.version == self.state.version, ack
        return ack

    async def reload(self) -> RouterAck:
        """Apply other settings, which needs a reload."""
        services, certificates = self.state.services, self.state.certificates
        return await self.apply(*services, certificates=certificates, acme_thumbprint=f"v{self.state.version}")

    async def totals(self, service_id: str, *, is_canary: bool = False) -> Mapping[str, int]:
        """Return the sums of all reports, including one of this moment."""
        await self.proxy.apply(self.state)
        parts = [part for part in self.traffic if (part.service_id, part.is_canary) == (service_id, is_canary)]
        names = ("requests", "client_errors", "server_errors", "failed_connections")
        return {name: total for name in names if (total := sum(getattr(part, name) for part in parts))}

    async def backend(self, name: str, status: int = 200, tls: ssl.SSLContext | None = None) -> Backend:
        backend = Backend(name, free_port(), status)
        server = web.Server(backend.handle, access_log=None, max_field_size=32_000, max_headers=300)
        runner = web.ServerRunner(server, shutdown_timeout=0.01)
        await runner.setup()
        self._stack.push_async_callback(runner.cleanup)
        await web.TCPSite(runner, "127.0.0.1", backend.port, ssl_context=tls).start()
        return backend

    async def start(self, task_id: str = "router1") -> HAProxy:
        """Start a router task, and wait until it serves the state."""
        path, port = self._root / task_id, free_port(4)
        path.mkdir()
        if not self.state.version:
            await self.apply()
        await self.proxy.prepare(task_id, (os.getuid(), os.getgid()))
        # A socket's path has at most 107 bytes, which a test's folder can exceed.
        sockets = os.open(path / config.SOCKET_FOLDER, os.O_PATH)
        self._stack.callback(os.close, sockets)
        variables = config.environment("127.0.0.1", *range(port, port + 4))
        variables |= {"PATH": PATH, "SOCKETS": f"/proc/{os.getpid()}/fd/{sockets}"}
        with (path / "output").open("w") as output:
            process = await asyncio.create_subprocess_exec(
                *config.COMMAND, cwd=path, env=variables, stdout=output, stderr=output, start_new_session=True
            )
        self._stack.push_async_callback(_kill, process)
        haproxy = HAProxy(process, path, port, port + 1, port + 2)
        serving, ended = asyncio.create_task(self.proxy.serving(task_id)), asyncio.create_task(process.wait())
        await asyncio.wait((serving, ended), return_when=asyncio.FIRST_COMPLETED)
        ended.cancel()
        assert serving.done(), haproxy.output
        assert not serving.exception(), (serving.exception(), haproxy.output)
        return haproxy


async def _kill(process: asyncio.subprocess.Process) -> None:
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    await process.wait()


@asynccontextmanager
async def router_node(root: Path) -> AsyncIterator[RouterNode]:
    async with AsyncExitStack() as stack:
        node = RouterNode(root, stack)
        try:
            yield node
        finally:
            await node.stop_daemon()


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[RouterNode]:
    async with router_node(tmp_path) as running:
        yield running


@pytest.fixture
async def haproxy(node: RouterNode) -> HAProxy:
    return await node.start()
