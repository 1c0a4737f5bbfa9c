"""The dashboard's web application: pages, sessions and changes."""

import time
from importlib.resources import files

from aiohttp import web
from aiohttp.typedefs import Handler

from core.errors import FailedPrecondition, InvalidArgument, PyswarmError
from pyswarm.client.errors import ApiError
from pyswarm.common.http import json_response, read_body
from pyswarm.dashboard.access import Access, is_local, is_own_page
from pyswarm.dashboard.actions import plan, reads_for_plan
from pyswarm.dashboard.commands import run_command
from pyswarm.dashboard.daemon import Daemon
from pyswarm.dashboard.follow import Follower
from pyswarm.dashboard.live import Tabs

_TYPES = {"html": "text/html", "js": "text/javascript", "css": "text/css", "svg": "image/svg+xml"}
_HEADERS = {
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; "
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    "Cache-Control": "no-store",
    "Server": "pyswarm",
}
_MAX_BODY = 1 << 16
_WITHOUT_KEY = frozenset({"page", "static", "session", "live"})
"""Names of the routes that need no session key. `live` receives the key in its first message."""
_CHANGES = frozenset({"plan", "change"})
"""Names of the routes that a read-only dashboard refuses."""


def make_app(daemon: Daemon, access: Access, is_read_only: bool = False) -> web.Application:
    """Return the application. It closes `daemon` when it stops. If `is_read_only` is set, it changes nothing."""
    site = _Site(daemon, access, is_read_only)
    app = web.Application(middlewares=[site.check], client_max_size=_MAX_BODY)
    app.on_response_prepare.append(_add_headers)
    app.on_shutdown.append(site.stop)
    app.router.add_get("/static/{name}", site.static, name="static")
    app.router.add_post("/session", site.open_session, name="session")
    app.router.add_get("/live", site.tabs.serve, name="live")
    app.router.add_post("/plan", site.plan, name="plan")
    app.router.add_post("/change", site.change, name="change")
    app.router.add_get("/{path:.*}", site.page, name="page")
    return app


class _Site:
    def __init__(self, daemon: Daemon, access: Access, is_read_only: bool) -> None:
        self._daemon = daemon
        self._access = access
        self._is_read_only = is_read_only
        self._follower = Follower(daemon)
        self.tabs = Tabs(access, self._follower, is_read_only)
        static = files("pyswarm.dashboard").joinpath("static")
        self._static = {file.name: file.read_bytes() for file in static.iterdir()}

    async def stop(self, app: web.Application) -> None:
        await self.tabs.close()
        await self._follower.stop()
        await self._daemon.close()

    async def page(self, request: web.Request) -> web.Response:
        return self._file("index.html")

    async def static(self, request: web.Request) -> web.Response:
        return self._file(request.match_info["name"])

    def _file(self, name: str) -> web.Response:
        if name not in self._static:
            raise web.HTTPNotFound
        return web.Response(body=self._static[name], content_type=_TYPES[name.rpartition(".")[2]], charset="utf-8")

    async def open_session(self, request: web.Request) -> web.Response:
        token = (await _read_object(request)).get("token")
        key = self._access.open_session(token, time.monotonic()) if isinstance(token, str) else None
        if key is None:
            return _refusal(401, "the address was used before, or is too old")
        return json_response({"key": key})

    async def plan(self, request: web.Request) -> web.Response:
        """Return the command for a change, and its effect, without running it."""
        body = await _read_object(request)
        await self._follower.responses.read(reads_for_plan(self._follower.cluster, body))
        return json_response(plan(self._follower.cluster, body).show())

    async def change(self, request: web.Request) -> web.Response:
        body = await _read_object(request)
        await self._follower.refresh(str(body.get("collection")), str(body.get("id")))
        planned = plan(self._follower.cluster, body)
        if planned.show()["command"] != body.get("command"):
            raise FailedPrecondition("the command has changed since the page showed it: open the dialog again")
        await run_command(self._daemon.host, planned)
        return json_response({})

    @web.middleware
    async def check(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Refuse requests from other websites and, for the cluster's data, requests without a session."""
        host, route = request.headers.get("Host", ""), request.match_info.route.name
        if not is_local(host) or not is_own_page(request.headers.get("Origin"), host, required=route == "live"):
            return _refusal(403, "open the dashboard on this machine, or through an SSH tunnel")
        if request.method == "POST" and request.content_type != "application/json":
            return _refusal(415, "the Content-Type must be application/json")
        key = request.headers.get("Authorization", "").removeprefix("Bearer ")
        if route not in _WITHOUT_KEY and not self._access.admits(key, time.monotonic()):
            return _refusal(401, "the session has ended: open a new address")
        if route in _CHANGES and self._is_read_only:
            return _refusal(403, "this dashboard is read-only")
        try:
            return await handler(request)
        except ApiError as error:
            return _refusal(error.status, error.message)
        except PyswarmError as error:
            return _refusal(400, error.message)


async def _add_headers(request: web.Request, response: web.StreamResponse) -> None:
    response.headers.update(_HEADERS)


async def _read_object(request: web.Request) -> dict[str, object]:
    body = await read_body(request)
    if not isinstance(body, dict):
        raise InvalidArgument("the request must be a JSON object")
    return body


def _refusal(status: int, message: str) -> web.Response:
    return json_response({"message": message}, status)
