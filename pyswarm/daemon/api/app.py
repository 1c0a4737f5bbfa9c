"""The web application: its routes, and the middlewares around every handler."""

import asyncio

from aiohttp import web
from aiohttp.typedefs import Handler

from core.errors import PyswarmError
from core.logs import logger
from pyswarm.common.http import answer
from pyswarm.daemon.api.routes import CONNECT, DISCOVERY_ROUTES, PASS_ON, add_routes, late
from pyswarm.daemon.http.errors import ApiError, api_error
from pyswarm.daemon.http.request import ENGINE, JSON_CACHE, MAX_BODY, NODE
from pyswarm.daemon.http.response import JsonCache
from pyswarm.daemon.node_api import NodeApi
from pyswarm.daemon.remote.commands import COMMANDS, Commands
from pyswarm.daemon.versions import PYSWARM_VERSION, advertised, check
from worker.engine_calls.compatibility import UnsupportedCall
from worker.engine_calls.local_engine import LocalEngine

_PREFIXES = ("", r"/v{version:\d{1,3}\.\d{1,3}}")
_HEADERS = {
    "Docker-Experimental": "false",
    "Ostype": "linux",
    "Server": f"pyswarm/{PYSWARM_VERSION} (linux)",
}

log = logger("pyswarm.engineapi")


def make_app(node: NodeApi) -> web.Application:
    """Return the application. Each path exists with and without an API version."""
    app = _without_routes(node)
    app[COMMANDS] = Commands()
    for prefix in _PREFIXES:
        add_routes(app.router, prefix)
    return app


def make_discovery_app(node: NodeApi) -> web.Application:
    """Return the application of the discovery socket, which refuses all calls but DISCOVERY_ROUTES."""
    app = _without_routes(node)
    for prefix in _PREFIXES:
        for method, path, name in DISCOVERY_ROUTES:
            app.router.add_route(method, prefix + path, late(name))
    app.router.add_route("*", "/{rest:.*}", _refuse)
    return app


def _without_routes(node: NodeApi) -> web.Application:
    app = web.Application(middlewares=[_show_errors, _check_version, _finish_changes], client_max_size=MAX_BODY)
    app[NODE], app[ENGINE], app[JSON_CACHE] = node, LocalEngine(node.engine_url), JsonCache()
    app.on_response_prepare.append(_add_headers)
    return app


async def _refuse(request: web.Request) -> web.StreamResponse:
    raise ApiError(
        403,
        f"pyswarm's discovery socket does not allow {request.method} {request.path}: it only lists and inspects "
        "services, tasks, networks and nodes. For other calls, use pyswarm's main socket",
    )


async def _add_headers(request: web.Request, response: web.StreamResponse) -> None:
    response.headers.update(_HEADERS)
    agent = request.headers.get("User-Agent", "")
    response.headers["Api-Version"] = advertised(request.app[ENGINE].api_version, agent)


@web.middleware
async def _show_errors(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Return every error as `{"message": ...}`. The text of an unexpected exception is only logged."""
    try:
        return await handler(request)
    except ApiError as error:
        return answer({"message": error.message}, error.status)
    except UnsupportedCall as error:
        return answer({"message": str(error)}, 400)
    except PyswarmError as error:
        refusal = api_error(error)
        return answer({"message": refusal.message}, refusal.status)
    except web.HTTPException as error:
        return answer({"message": _http_message(request, error)}, error.status)
    except Exception:
        log.exception("request failed", method=request.method, path=request.path)
        return answer({"message": "internal error: see the daemon's log"}, 500)


@web.middleware
async def _check_version(request: web.Request, handler: Handler) -> web.StreamResponse:
    version = request.match_info.get("version")
    if version is not None:
        check(version)
    return await handler(request)


@web.middleware
async def _finish_changes(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Let a change finish even if the client closes its connection.

    A closed connection cancels only GET and HEAD requests, calls that are passed on to the engine, and forwarded
    connections.
    """
    if request.method in ("GET", "HEAD") or request.match_info.handler in (PASS_ON, CONNECT):
        return await handler(request)
    return await asyncio.shield(asyncio.ensure_future(handler(request)))


def _http_message(request: web.Request, error: web.HTTPException) -> str:
    if isinstance(error, web.HTTPNotFound | web.HTTPMethodNotAllowed):
        return f"pyswarm's API does not have the call {request.method} {request.path}"
    return error.text or error.reason
