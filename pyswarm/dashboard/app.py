"""The dashboard's web application: pages, sessions and changes."""

import time
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from importlib.resources import files

from aiohttp import web
from aiohttp.typedefs import Handler

from core.errors import (
    FailedPrecondition,
    InvalidArgument,
    PermissionDenied,
    PyswarmError,
    ResourceExhausted,
    Unauthenticated,
    Unavailable,
)
from pyswarm.client.errors import ApiError
from pyswarm.common.http import json_response, read_body, too_large_text
from pyswarm.dashboard.access import Access
from pyswarm.dashboard.actions import is_within_role, plan, reads_for_plan
from pyswarm.dashboard.commands import run_command
from pyswarm.dashboard.daemon import Daemon
from pyswarm.dashboard.hazards import judged
from pyswarm.dashboard.live import Tabs
from pyswarm.dashboard.manual import send_manual
from pyswarm.dashboard.sessions import LocalSessions, Session, Sessions

Call = Callable[[Session, Mapping[str, object]], Awaitable[object]]
"""Takes the JSON body of a request, and returns that of the response."""

SESSION = web.AppKey("session", Session)
"""The only session of a local dashboard."""
POLICY = (
    "default-src 'none'; script-src 'self'{scripts}; style-src 'self'{styles}; img-src 'self' data:; "
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)
_TYPES = {"html": "text/html", "js": "text/javascript", "css": "text/css", "svg": "image/svg+xml"}
_HEADERS = {
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    "Cache-Control": "no-store",
    "Server": "pyswarm",
}
_MAX_BODY = 1 << 16
_STATUS = {Unauthenticated.code: 401, PermissionDenied.code: 403, ResourceExhausted.code: 429, Unavailable.code: 503}


def make_app(daemon: Daemon, access: Access, is_read_only: bool = False, has_login: bool = False) -> web.Application:
    """Return the application. It closes `daemon` when it stops. If `is_read_only` is set, it changes nothing.

    `has_login` means that `daemon` is reached through a gateway.
    """

    async def open_session(body: Mapping[str, object], request: web.Request) -> object:
        token = body.get("token")
        key = access.open_session(token, time.monotonic()) if isinstance(token, str) else None
        if key is None:
            raise Unauthenticated("the address was used before, or is too old")
        return {"key": key}

    app = web.Application(client_max_size=_MAX_BODY)
    app[SESSION] = Session(daemon, is_read_only)
    Site(app, LocalSessions(access, app[SESSION], has_login))
    app.router.add_post("/session", partial(_respond, open_session))
    return app


class Site:
    """Adds the pages to `app`, and refuses all requests to `app` from other websites."""

    def __init__(self, app: web.Application, sessions: Sessions, most_sessions: int = 1) -> None:
        self.tabs = Tabs(sessions, most_sessions)
        self._router = app.router
        self._sessions = sessions
        static = files("pyswarm.dashboard").joinpath("static")
        self._static = {file.name: file.read_bytes() for file in static.iterdir()}
        app.middlewares.append(self._check_origin)
        app.on_response_prepare.append(_add_headers)
        app.on_shutdown.append(self._stop)
        app.router.add_get("/static/{name}", self._send_static)
        app.router.add_get("/docs/{name:.+}", send_manual)
        app.router.add_get("/live", self.tabs.serve)
        self.add_call("/plan", _plan)
        self.add_call("/change", _change)
        self.add_page("/{path:.*}", "index.html")

    def add_page(self, path: str, name: str, policy: str = "") -> None:
        """Serve the static file `name` at `path`. `policy` replaces the usual content security policy."""

        async def send(request: web.Request) -> web.Response:
            return self._file(name, {"Content-Security-Policy": policy} if policy else None)

        self._router.add_get(path, send)

    def add_call(self, path: str, call: Call) -> None:
        """Serve POST `path` for requests that have the key of a session, unless it is read-only."""

        async def run(body: Mapping[str, object], request: web.Request) -> object:
            key = request.headers.get("Authorization", "").removeprefix("Bearer ")
            async with self._sessions.use(key, request.remote or "") as session:
                if session.is_read_only:
                    raise PermissionDenied("this dashboard is read-only")
                return await call(session, body)

        self._router.add_post(path, partial(_respond, run))

    async def _stop(self, app: web.Application) -> None:
        await self.tabs.close()
        await self._sessions.close()

    async def _send_static(self, request: web.Request) -> web.Response:
        return self._file(request.match_info["name"])

    def _file(self, name: str, headers: Mapping[str, str] | None = None) -> web.Response:
        if name not in self._static:
            raise web.HTTPNotFound
        kind = _TYPES[name.rpartition(".")[2]]
        return web.Response(body=self._static[name], content_type=kind, charset="utf-8", headers=headers)

    @web.middleware
    async def _check_origin(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        headers = request.headers
        try:
            self._sessions.check_origin(headers.get("Origin"), headers.get("Host", ""), "Sec-WebSocket-Key" in headers)
        except PermissionDenied as error:
            return _refusal(403, error.message)
        return await handler(request)


async def _plan(session: Session, body: Mapping[str, object]) -> object:
    """Return the command for a change, and its effect, without running it."""
    await session.follower.responses.read(reads_for_plan(session.follower.cluster, body))
    planned = await judged(session.daemon, plan(session.follower.cluster, body))
    return planned.show()


async def _change(session: Session, body: Mapping[str, object]) -> object:
    cluster = session.follower.cluster
    await session.follower.refresh(str(body.get("collection")), str(body.get("id")))
    try:
        planned = plan(cluster, body)
        if planned.show()["command"] != body.get("command"):
            raise FailedPrecondition("the command has changed since the page showed it: open the dialog again")
        async with session.commands:
            await run_command(session.daemon.host, planned)
    except PyswarmError as error:
        # The daemon decides. A command's exit code does not tell why it has failed, so the role selects the status.
        if is_within_role(cluster, body):
            raise
        raise PermissionDenied(f"your role does not allow this change ({error.message})") from None
    return {}


async def _respond(
    run: Callable[[Mapping[str, object], web.Request], Awaitable[object]], request: web.Request
) -> web.Response:
    """Call `run` with the request's JSON object, and return its result or its error as JSON."""
    if request.content_type != "application/json":
        return _refusal(415, "the Content-Type must be application/json")
    try:
        body = await read_body(request)
        if not isinstance(body, dict):
            raise InvalidArgument("the request must be a JSON object")
        return json_response(await run(body, request))
    except web.HTTPRequestEntityTooLarge:
        return _refusal(413, too_large_text(request))
    except PyswarmError as error:
        return _refusal(error.status if isinstance(error, ApiError) else _STATUS.get(error.code, 400), error.message)


async def _add_headers(request: web.Request, response: web.StreamResponse) -> None:
    response.headers.update(_HEADERS)
    response.headers.setdefault("Content-Security-Policy", POLICY.format(scripts="", styles=""))


def _refusal(status: int, message: str) -> web.Response:
    return json_response({"message": message}, status)
