"""The web application: finds the handler of each request, and turns errors into responses."""

import asyncio
from collections.abc import Collection

from aiohttp import web
from aiohttp.typedefs import Handler, Middleware

from core.errors import DeadlineExceeded, PyswarmError, Unavailable, UnknownOutcome
from core.late_imports import import_late
from core.logs import logger
from pyswarm.common.http import json_response, too_large_text
from pyswarm.daemon.api.audit import audited
from pyswarm.daemon.api.start_endpoints import START_ROUTES, VERSION_ROUTES, router_of
from pyswarm.daemon.http.errors import ApiError, api_error
from pyswarm.daemon.http.request import (
    ENGINE_VERSION,
    JSON_CACHE,
    MAX_BODY,
    SCOPE,
    EngineVersion,
    Scope,
)
from pyswarm.daemon.http.response import JsonCache
from pyswarm.daemon.http.writes import after_writes
from pyswarm.daemon.node_api import NodeApi
from pyswarm.daemon.remote.commands import COMMANDS, Commands
from pyswarm.daemon.versions import GREETING, advertised, check
from worker.engine_calls.compatibility import UnsupportedCall
from worker.engine_calls.local_engine import LocalEngine
lazy from pyswarm.daemon.api import endpoints

_HEADERS = {
    "Docker-Experimental": "false",
    "Ostype": "linux",
    "Server": GREETING["Server"],
}

log = logger("pyswarm.engineapi")


def make_app(node: NodeApi) -> web.Application:
    """Return the application of the main socket."""
    engine = LocalEngine(node.engine_url)
    app = application(node, engine, Dispatcher(Scope(node, engine), is_discovery=False))
    app[COMMANDS] = Commands()
    return app


def make_discovery_app(node: NodeApi) -> web.Application:
    """Return the application of the discovery socket, which refuses all calls but DISCOVERY_ROUTES."""
    engine = LocalEngine(node.engine_url)
    return application(node, engine, Dispatcher(Scope(node, engine), is_discovery=True))


class Dispatcher:
    """Calls the handler of each request. It has a router of its own, because a running application cannot get routes.

    It begins with the routes in `start_endpoints.py`, and loads all others at the first request for another path.
    """

    def __init__(self, full_scope: Scope, is_discovery: bool) -> None:
        self._full_scope = full_scope
        self._is_discovery = is_discovery
        self._router = router_of(VERSION_ROUTES if is_discovery else START_ROUTES)
        self._has_all_routes = False
        self._cancelled_with_client: Collection[Handler] = ()

    async def handle(self, request: web.Request) -> web.StreamResponse:
        if request.method not in ("GET", "HEAD"):
            # A change must finish even if the client closes its connection, also while the routes are being loaded.
            response = await asyncio.shield(asyncio.ensure_future(self._change(request)))
            if response is not None:
                return response
        handler = await self._find_handler(request)
        return await handler(request)

    async def _change(self, request: web.Request) -> web.StreamResponse | None:
        """Call the request's handler. Return None instead if a closed connection must cancel this handler."""
        handler = await self._find_handler(request)
        return None if handler in self._cancelled_with_client else await handler(request)

    async def _find_handler(self, request: web.Request) -> Handler:
        """Return the request's handler, and set the request's scope."""
        request[SCOPE] = self._full_scope
        match = await self._router.resolve(request)
        if match.http_exception is not None and not self._has_all_routes:
            await self._load_all_routes()
            match = await self._router.resolve(request)
        request.match_info.update(match)
        if "version" in match:
            check(match["version"])
        return match.handler

    async def _load_all_routes(self) -> None:
        await import_late("pyswarm.daemon.api.endpoints")
        self._router = endpoints.DISCOVERY_ROUTER if self._is_discovery else endpoints.ROUTER
        self._cancelled_with_client = endpoints.CANCELLED_WITH_CLIENT
        self._has_all_routes = True


def _cacheable_objects(node: NodeApi) -> int:
    """Return the number of nodes, services and task specs. A service has two forms: with and without defaults."""
    view = node.view()
    if view is None:
        return 0
    nodes, _ = view.size()
    return nodes + 2 * len(view.services()) + view.spec_count()


def application(node: NodeApi, engine: EngineVersion, dispatcher: Dispatcher) -> web.Application:
    app = web.Application(middlewares=[audited(node), show_errors, _naming_hung_disk(node)], client_max_size=MAX_BODY)
    app[ENGINE_VERSION] = engine
    app[JSON_CACHE] = JsonCache(lambda: _cacheable_objects(node))
    app.router.add_route("*", "/{path:(?s:.*)}", dispatcher.handle)
    app.on_response_prepare.append(_add_headers)
    return app


async def _add_headers(request: web.Request, response: web.StreamResponse) -> None:
    response.headers.update(_HEADERS)
    agent = request.headers.get("User-Agent", "")
    response.headers["Api-Version"] = advertised(request.app[ENGINE_VERSION].api_version, agent)


@web.middleware
async def show_errors(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Return every error as `{"message": ...}`. The text of an unexpected exception is only logged."""
    try:
        return await handler(request)
    except UnsupportedCall as error:
        return json_response({"message": str(error)}, 400)
    except (ApiError, PyswarmError) as error:
        refusal = after_writes(request, error if isinstance(error, ApiError) else api_error(error))
        response = json_response({"message": refusal.message}, refusal.status)
        response.headers.update(refusal.headers)
        return response
    except web.HTTPException as error:
        return json_response({"message": _http_message(request, error)}, error.status)
    except Exception:
        log.exception("request failed", method=request.method, path=request.path)
        return json_response({"message": "internal error: see the daemon's log"}, 500)


def _naming_hung_disk(node: NodeApi) -> Middleware:
    """Return a middleware that adds a hung disk to the errors that it can cause. No finding can be stored then."""

    @web.middleware
    async def middleware(request: web.Request, handler: Handler) -> web.StreamResponse:
        try:
            return await handler(request)
        except (ApiError, PyswarmError) as error:
            refusal = error if isinstance(error, ApiError) else api_error(error)
            is_outage = isinstance(refusal.origin, Unavailable | DeadlineExceeded | UnknownOutcome)
            if not (is_outage and node.status().disk_hang):
                raise
            message = f"{refusal.message}\nA disk of this node hangs: `pyswarm info` there names it."
            raise ApiError(refusal.status, message, refusal.origin) from error

    return middleware


def _http_message(request: web.Request, error: web.HTTPException) -> str:
    if isinstance(error, web.HTTPNotFound | web.HTTPMethodNotAllowed):
        return f"pyswarm's API does not have the call {request.method} {request.path}"
    if isinstance(error, web.HTTPRequestEntityTooLarge):
        return too_large_text(request)
    return error.text or error.reason
