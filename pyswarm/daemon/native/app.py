"""The application of the private socket."""

from collections.abc import Callable

from aiohttp import web
from aiohttp.typedefs import Handler

from core.late_imports import import_late
from pyswarm.daemon.api.app import show_errors
from pyswarm.daemon.api.start_endpoints import router_of
from pyswarm.daemon.http.errors import ApiError
from pyswarm.daemon.http.request import MAX_BODY
from pyswarm.daemon.native import system
from pyswarm.daemon.native.lookup import BACKEND, NODE, SESSIONS
from pyswarm.daemon.node_api import NodeApi
from worker.engine_calls.compatibility import API_VERSION
from worker.executor.backend import Backend
from worker.executor.execs import UnknownExec
from worker.task_errors import TaskError, TemporaryError
from worker.volumes.interfaces import VolumeError
lazy from pyswarm.daemon.native.late_endpoints import ROUTER

_START_ROUTER = router_of((("GET", "/_ping", system.ping), ("GET", "/info", system.info)))


def make_native_app(node: NodeApi, backend: Callable[[], Backend | None]) -> web.Application:
    """Return the application. `backend` returns the node's native backend, or None outside a cluster."""
    app = web.Application(middlewares=[show_errors], client_max_size=MAX_BODY)
    app[NODE], app[BACKEND], app[SESSIONS] = node, backend, {}
    app.router.add_route("*", "/{path:(?s:.*)}", _handle)
    app.on_response_prepare.append(_add_version)
    return app


async def _handle(request: web.Request) -> web.StreamResponse:
    routed = request.clone(method="GET") if request.method == "HEAD" else request
    match = await _START_ROUTER.resolve(routed)
    if match.http_exception is not None:
        await import_late("pyswarm.daemon.native.late_endpoints")
        match = await ROUTER.resolve(routed)
    request.match_info.update(match)
    handler: Handler = match.handler if match.http_exception is None else _refuse
    try:
        return await handler(request)
    except UnknownExec as error:
        raise ApiError(404, str(error)) from None
    except TemporaryError as error:
        raise ApiError(503, str(error)) from None
    except (TaskError, VolumeError) as error:
        raise ApiError(409, str(error)) from None


async def _refuse(request: web.Request) -> web.StreamResponse:
    raise ApiError(
        501,
        "this needs a Docker Engine, but the node uses the native executor, which only runs the tasks of services: "
        "use `pyswarm service`, or a node with `--executor docker`",
    )


async def _add_version(request: web.Request, response: web.StreamResponse) -> None:
    response.headers["Api-Version"] = API_VERSION
