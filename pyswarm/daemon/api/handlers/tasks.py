"""Tasks. Clients can read them, but not change them."""

from collections.abc import Callable, Iterable

from aiohttp import web

from core.model import Network, Task
from pyswarm.common.http import as_json, json_response
from pyswarm.daemon.http.errors import rpc
from pyswarm.daemon.http.request import JSON_CACHE, control, filters
from pyswarm.daemon.http.response import list_response, merge
from pyswarm.daemon.wire.task import show_spec, show_without_spec


async def list_tasks(request: web.Request) -> web.StreamResponse:
    tasks = await rpc(control(request).list_tasks(filters(request)))
    return await list_response(request, tasks, await _shower(request, tasks))


async def inspect(request: web.Request) -> web.Response:
    task = await rpc(control(request).get_object(Task, request.match_info["ref"]))
    return json_response((await _shower(request, [task]))(task))


async def _shower(request: web.Request, tasks: Iterable[Task]) -> Callable[[Task], bytes]:
    """Return the function that converts one of `tasks` to JSON.

    Only the JSON of the specs is cached: many tasks share a spec, and the spec is the largest part of a task.
    """
    cache, networks = request.app[JSON_CACHE], dict[str, Network]()
    if any(task.addresses for task in tasks):
        networks = {network.id: network for network in await rpc(control(request).list_objects(Network, {}))}

    def show(task: Task) -> bytes:
        key = (task.service_id, task.spec_version)
        return merge(as_json(show_without_spec(task, networks)), cache.get(key, task.spec, lambda: show_spec(task)))

    return show
