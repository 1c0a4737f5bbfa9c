"""A fake Docker Engine. It records the requests and returns the responses that a test has set."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from aiohttp import web
from aiohttp.typedefs import Handler

from worker.engine_calls.compatibility import number


class FakeEngine:
    """The engine on a unix socket. `answers` maps paths to JSON values or bytes. Bytes are sent unchanged."""

    def __init__(self, socket: Path) -> None:
        self.url = f"unix://{socket}"
        self.responses: dict[str, Any] = {}
        self.errors: dict[str, str] = {}
        """The messages for paths without a response."""
        self.events: list[dict[str, Any]] = []
        self.oldest, self.newest = "1.24", "1.50"
        """The supported versions of the API."""
        self.asked: list[str] = []
        """`METHOD path?query body` of each request, without the API version. Pings, version requests and image
        downloads are left out."""
        self.versions: list[str] = []
        """The API version of each request in `asked`."""
        self.headers: set[str] = set()
        """The names of the last request's headers."""
        self.open = 0
        """The number of open streams."""
        self.silent = False
        """Whether the engine accepts requests without ever answering."""
        self.leaving = asyncio.Event()
        """Set by a test to end the event streams."""
        self.echoes: set[asyncio.Transport] = set()
        """The connections that have become raw streams."""
        self._socket = socket

    def unreachable(self) -> None:
        self._socket.unlink()

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[FakeEngine]:
        app = web.Application(middlewares=[self._check_version])
        app.router.add_get("/version", self._send_version)
        versioned = r"/{version:(v[\d.]+/)?}"
        app.router.add_get(f"{versioned}_ping", self._pong)
        app.router.add_get(f"{versioned}events", self._send_events)
        for taken_over in ("exec/{id}/start", "containers/{id}/attach", "session", "grpc"):
            app.router.add_post(versioned + taken_over, self._echo)
        app.router.add_get(f"{versioned}images/{{name}}/get", self._break_connection)
        app.router.add_route("*", f"{versioned}{{rest:.*}}", self._respond)
        runner = web.AppRunner(app, access_log=None, handler_cancellation=True, shutdown_timeout=0.1)
        await runner.setup()
        await web.UnixSite(runner, str(self._socket)).start()
        try:
            yield self
        finally:
            await runner.cleanup()

    @web.middleware
    async def _check_version(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Refuse unsupported API versions, as Docker does."""
        version = request.match_info.get("version", "").strip("v/") or self.newest
        spoken = number(self.oldest) <= number(version) <= number(self.newest)
        response = await handler(request) if spoken else web.json_response({"message": f"no {version}"}, status=400)
        if not response.prepared:
            response.headers["Api-Version"] = self.newest
        return response

    async def _pong(self, request: web.Request) -> web.Response:
        if self.silent:
            await asyncio.Event().wait()
        return web.Response(text="OK")

    async def _send_version(self, request: web.Request) -> web.Response:
        return web.json_response({"ApiVersion": self.newest, "MinAPIVersion": self.oldest})

    def _note(self, request: web.Request, body: str = "") -> str:
        """Record a request, and return its path without the API version."""
        version = request.match_info["version"]
        path = request.path_qs.removeprefix(f"/{version}".rstrip("/")) if version else request.path_qs
        self.asked.append(" ".join(filter(None, (request.method, path, body))))
        self.versions.append(version.strip("v/"))
        self.headers = set(request.headers)
        return path.partition("?")[0]

    async def _respond(self, request: web.Request) -> web.Response:
        path = self._note(request, (await request.read()).decode(errors="replace"))
        if self.silent:
            await asyncio.Event().wait()
        is_network = path.startswith("/networks/")
        message = f"network {path.split('/')[2]} not found" if is_network else f"No such thing: {path}"
        missing = {"message": self.errors.get(path, message)}
        # Docker answers 500 if it cannot reach a registry.
        absent = 500 if path.startswith("/distribution/") else 404
        value = self.responses.get(path, missing)
        return web.Response(
            status=200 if path in self.responses else absent,
            body=value if isinstance(value, bytes) else json.dumps(value).encode(),
            headers={"Content-Type": "application/json"},
        )

    async def _break_connection(self, request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        await response.write(b"half")
        assert request.transport is not None
        request.transport.close()
        return response

    async def _send_events(self, request: web.Request) -> web.StreamResponse:
        """Send the events between `since` and `until`.

        If the request has no `until`, the stream ends when a test sets `leaving`.
        """
        self._note(request)
        since, until = (float(request.query.get(name, "inf")) for name in ("since", "until"))
        response = web.StreamResponse()
        await response.prepare(request)
        self.open += 1
        try:
            for event in self.events:
                if since <= event["timeNano"] / 1e9 <= until:
                    await response.write(json.dumps(event).encode() + b"\n")
            if "until" not in request.query:
                await self.leaving.wait()
        finally:
            self.open -= 1
        return response

    async def _echo(self, request: web.Request) -> web.StreamResponse:
        """Turn the connection into a raw stream, and echo its input in capitals."""
        self._note(request, (await request.read()).decode(errors="replace"))
        transport = request.transport
        assert transport is not None
        echo = _Echo(transport, request.protocol)
        transport.set_protocol(echo)
        protocol = request.headers["Upgrade"].encode()
        transport.write(b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: %b\r\n\r\n" % protocol)
        self.open += 1
        self.echoes.add(transport)
        try:
            await echo.ended.wait()
        finally:
            self.open -= 1
            self.echoes.discard(transport)
            transport.close()
        return web.Response()


class _Echo(asyncio.Protocol):
    def __init__(self, transport: asyncio.Transport, former: Any) -> None:
        self.ended = asyncio.Event()
        self._transport = transport
        self._former = former

    def data_received(self, data: bytes) -> None:
        self._transport.write(data.upper())

    def eof_received(self) -> bool:
        self._transport.write(b"bye\n")
        self.ended.set()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        self.ended.set()
        self._former.connection_lost(exc)
