"""The application of the private socket."""

from collections.abc import Callable

from aiohttp import web
from aiohttp.typedefs import Handler

from pyswarm.daemon.api.app import show_errors
from pyswarm.daemon.api.start_routes import Route, router_of
from pyswarm.daemon.http.errors import ApiError
from pyswarm.daemon.http.request import MAX_BODY, NODE
from pyswarm.daemon.native import containers, networks, stores, system, terminals
from pyswarm.daemon.native.lookup import BACKEND
from pyswarm.daemon.node_api import NodeApi
from worker.engine_calls.compatibility import API_VERSION
from worker.executor.backend import Backend
from worker.executor.execs import UnknownExec
from worker.task_errors import TaskError, TemporaryError
from worker.volumes.interfaces import VolumeError

_ROUTES: tuple[Route, ...] = (
    ("GET", "/_ping", system.ping),
    ("GET", "/info", system.info),
    ("GET", "/events", system.events),
    ("GET", "/containers/json", containers.list_containers),
    ("GET", "/containers/{ref}/json", containers.inspect),
    ("GET", "/containers/{ref}/logs", containers.logs),
    ("GET", "/containers/{ref}/stats", containers.stats),
    ("GET", "/containers/{ref}/top", containers.top),
    ("POST", "/containers/{ref}/wait", containers.wait),
    ("POST", "/containers/{ref}/kill", containers.kill),
    ("POST", "/containers/{ref}/stop", containers.stop),
    ("POST", "/containers/{ref}/pause", containers.pause),
    ("POST", "/containers/{ref}/unpause", containers.unpause),
    ("POST", "/containers/{ref}/attach", terminals.attach),
    ("POST", "/containers/{ref}/resize", terminals.resize_container),
    ("POST", "/containers/{ref}/exec", terminals.create),
    ("POST", "/exec/{ref}/start", terminals.start),
    ("POST", "/exec/{ref}/resize", terminals.resize),
    ("GET", "/exec/{ref}/json", terminals.inspect),
    ("*", "/containers/{ref}/archive", containers.refuse_copy),
    ("GET", "/images/json", stores.list_images),
    ("GET", "/images/{ref:.+}/json", stores.inspect_image),
    ("GET", "/distribution/{ref:.+}/json", stores.distribution),
    ("GET", "/networks", networks.list_networks),
    ("GET", "/networks/{ref}", networks.inspect),
    ("GET", "/volumes", stores.list_volumes),
    ("POST", "/volumes/create", stores.create_volume),
    ("GET", "/volumes/{ref}", stores.inspect_volume),
    ("DELETE", "/volumes/{ref}", stores.remove_volume),
)
_ROUTER = router_of(_ROUTES)


def make_native_app(node: NodeApi, backend: Callable[[], Backend | None]) -> web.Application:
    """Return the application. `backend` returns the node's native backend, or None outside a cluster."""
    app = web.Application(middlewares=[show_errors], client_max_size=MAX_BODY)
    app[NODE], app[BACKEND], app[terminals.SESSIONS] = node, backend, {}
    app.router.add_route("*", "/{path:(?s:.*)}", _handle)
    app.on_response_prepare.append(_add_version)
    return app


async def _handle(request: web.Request) -> web.StreamResponse:
    match = await _ROUTER.resolve(request.clone(method="GET") if request.method == "HEAD" else request)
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
