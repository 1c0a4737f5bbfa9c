"""The gateway's HTTPS server."""

import asyncio
import logging
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field

from aiohttp import web
from aiohttp.typedefs import Handler

from core.errors import PyswarmError, ResourceExhausted, Unauthenticated
from core.transport.hijack import take_over
from identity.tls import load_certificate
from pyswarm.common.gateway import INTERNAL_NAME, PROTOCOL, join, keep_alive
from pyswarm.common.http import JSON, HideRequests, json_response, too_large_text
from pyswarm.dashboard.hosted import add_dashboard
from pyswarm.gateway.daemon import Daemon, RepeatedFailure
from pyswarm.gateway.limits import MOST_CONNECTIONS, MOST_PER_ADDRESS, address_of, source_of

MAX_BODY = 1 << 16
REQUEST_SECONDS = 10.0
"""The timeout for the handshake, for the first request, for a body, and for a further request."""
_UPGRADED = f"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: {PROTOCOL}\r\n"
_LOG = logging.getLogger("pyswarm.gateway.http")
_LOG.addFilter(HideRequests())


@dataclass(frozen=True)
class Settings:
    host: str
    root: str
    internal: str = field(repr=False)
    """The key and the certificate for clients, in PEM."""
    public: str = field(repr=False)
    """The key and the certificate for browsers; empty until they are issued."""


class Server:
    def __init__(self, daemon_socket: str) -> None:
        self._daemon = Daemon(daemon_socket)
        self._open: dict[socket.socket, str] = {}
        """Maps connections to their sources. Some may be closed."""
        self._without_request = set[object]()
        """The protocols of the connections that have not sent a request yet."""
        app = web.Application(middlewares=[self._check], client_max_size=MAX_BODY)
        app.router.add_get("/connect", self._connect)
        app.router.add_get("/root.pem", self._show_root)
        for method in ("GET", "POST"):
            app.router.add_route(method, "/login/{call:[a-z-]+}", self._forward_login)
        add_dashboard(app, lambda token, address: self._daemon.user_socket(token, address_of(address)))
        self._runner = web.AppRunner(
            app,
            access_log=None,
            logger=_LOG,
            shutdown_timeout=0.1,
            keepalive_timeout=REQUEST_SECONDS,
            auto_decompress=False,
        )

    def configure(self, settings: Settings) -> None:
        """Use the settings for new connections."""
        public = _context(settings.public) if settings.public else None

        def choose(connection: ssl.SSLSocket | ssl.SSLObject, name: str | None, _: object) -> None:
            if public is not None and name != INTERNAL_NAME:
                connection.context = public

        self._context = _context(settings.internal)
        self._context.sni_callback = choose
        self._settings = settings

    @asynccontextmanager
    async def serving(self, listener: socket.socket) -> AsyncIterator[None]:
        await self._runner.setup()
        accepting = asyncio.create_task(self._accept(listener))
        try:
            yield
        finally:
            accepting.cancel()
            await asyncio.wait([accepting])
            await self._runner.cleanup()

    async def _accept(self, listener: socket.socket) -> None:
        """Accept connections. Close those beyond the limits at once, before the cost of a handshake."""
        listener.setblocking(False)
        starting = set[asyncio.Task[None]]()  # not a TaskGroup, which would end with the error of one connection
        try:
            while True:
                await asyncio.sleep(0)
                with suppress(OSError):
                    connection, peer = await asyncio.get_running_loop().sock_accept(listener)
                    source = source_of(address_of(peer[0]))
                    if self._is_at_limit(source):
                        connection.close()
                    else:
                        self._open[connection] = source
                        task = asyncio.create_task(self._begin(connection))
                        starting.add(task)
                        task.add_done_callback(starting.discard)
        finally:
            for task in starting:
                task.cancel()

    def _is_at_limit(self, source: str) -> bool:
        """Forget the closed connections, and return whether one more from `source` would be too many."""
        self._open = {connection: origin for connection, origin in self._open.items() if connection.fileno() >= 0}
        sources = list(self._open.values())
        return len(sources) >= MOST_CONNECTIONS or sources.count(source) >= MOST_PER_ADDRESS

    async def _begin(self, connection: socket.socket) -> None:
        """Make the TLS handshake, and close the connection if no request follows in time."""
        assert self._runner.server is not None
        protocol = self._runner.server()
        self._without_request.add(protocol)
        try:
            keep_alive(connection)
            transport, _ = await asyncio.get_running_loop().connect_accepted_socket(
                lambda: protocol, connection, ssl=self._context, ssl_handshake_timeout=REQUEST_SECONDS
            )
            await asyncio.sleep(REQUEST_SECONDS)
            if protocol in self._without_request and protocol.transport is not None:
                transport.abort()
        except OSError:
            connection.close()
        finally:
            self._without_request.discard(protocol)

    @web.middleware
    async def _check(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Refuse other host names and other websites, and turn errors into responses."""
        self._without_request.discard(request.protocol)
        host = request.headers.get("Host", "")
        if host.partition(":")[0].lower() not in (self._settings.host, INTERNAL_NAME):
            return json_response({"message": "use the gateway's host name"}, 403)
        if request.headers.get("Origin", f"https://{host}") != f"https://{host}":
            return json_response({"message": "other websites may not use the gateway"}, 403)
        try:
            async with asyncio.timeout(REQUEST_SECONDS):
                await request.read()
        except web.HTTPRequestEntityTooLarge:
            return json_response({"message": too_large_text(request)}, 413)
        except TimeoutError, ConnectionError, web.RequestPayloadError:
            return json_response({"message": "the request's body is incomplete"}, 400)
        try:
            return await handler(request)
        except PyswarmError as error:
            return json_response({"message": error.message, "code": error.code}, _status_of(error))

    async def _connect(self, request: web.Request) -> web.StreamResponse:
        """Log in with the request's token, and join the connection with one to the daemon."""
        if request.headers.get("Upgrade") != PROTOCOL:
            return json_response({"message": f"send the header `Upgrade: {PROTOCOL}`"}, 400)
        token = request.headers.get("Authorization", "").removeprefix("Bearer ")
        daemon, login = await self._daemon.log_in(token, _client_address(request))
        transport = request.transport
        if transport is None:
            _, writer = daemon
            writer.close()
        else:
            transport.write(f"{_UPGRADED}Content-Length: {len(login)}\r\n\r\n".encode() + login)
            await join(daemon, take_over(transport, request.protocol))
        return web.Response()

    async def _show_root(self, request: web.Request) -> web.Response:
        return web.Response(text=self._settings.root, content_type="application/x-pem-file")

    async def _forward_login(self, request: web.Request) -> web.Response:
        path = f"/pyswarm/login/{request.match_info['call']}"
        status, body = await self._daemon.forward(request.method, path, await request.read(), _client_address(request))
        return web.Response(status=status, body=body, headers={**JSON, "Cache-Control": "no-store"})


def _client_address(request: web.Request) -> str:
    return address_of(request.remote or "::")


def _status_of(error: PyswarmError) -> int:
    if isinstance(error, ResourceExhausted | RepeatedFailure):
        return 429
    if isinstance(error, Unauthenticated):
        return 401
    return 503


def _context(pem: str) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    load_certificate(context, pem.encode())
    return context
