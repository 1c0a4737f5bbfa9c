"""The calls of the discovery socket: the cluster's services, tasks, networks and nodes, without confidential fields."""

from collections.abc import Callable

from aiohttp import web

from core.model import Network, Node, Service, Task
from manager.control import TaskCounts
from pyswarm.common.http import as_json, json_response
from pyswarm.daemon.api.sidecar_view import with_main_counts
from pyswarm.daemon.http.errors import ApiError, rpc
from pyswarm.daemon.http.request import JSON_CACHE, control, filters, flag
from pyswarm.daemon.http.response import list_response, merge
from pyswarm.daemon.wire.discovery import NETWORK, NODE, SERVICE, TASK, only
from pyswarm.daemon.wire.networks import show_network
from pyswarm.daemon.wire.node import show_node
from pyswarm.daemon.wire.service import show_counts, show_service
from pyswarm.daemon.wire.task import show_spec, show_without_spec
from pyswarm.daemon.wire.tls import Roots


async def list_services(request: web.Request) -> web.StreamResponse:
    with_counts = flag(request, "status")

    def show(listed: tuple[Service, TaskCounts]) -> bytes:
        service, counts = listed
        data = _service(request, service)
        return merge(data, as_json({"ServiceStatus": show_counts(counts)})) if with_counts else data

    return await list_response(request, await rpc(control(request).list_services(filters(request))), show)


async def inspect_service(request: web.Request) -> web.Response:
    return json_response(_service(request, await rpc(control(request).get_service(request.match_info["ref"]))))


async def list_tasks(request: web.Request) -> web.StreamResponse:
    tasks = await rpc(control(request).list_tasks(filters(request)))
    return await list_response(request, tasks, await _task_converter(request))


async def inspect_task(request: web.Request) -> web.Response:
    task = await rpc(control(request).get_object(Task, request.match_info["ref"]))
    return json_response((await _task_converter(request))(task))


async def list_networks(request: web.Request) -> web.StreamResponse:
    return await list_response(request, await rpc(control(request).list_objects(Network, filters(request))), _network)


async def inspect_network(request: web.Request) -> web.Response:
    return json_response(_network(await rpc(control(request).get_object(Network, request.match_info["ref"]))))


async def list_nodes(request: web.Request) -> web.StreamResponse:
    return await list_response(request, await rpc(control(request).list_nodes(filters(request))), _node)


async def inspect_node(request: web.Request) -> web.Response:
    return json_response(_node(await rpc(control(request).get_node(request.match_info["ref"]))))


async def refuse(request: web.Request) -> web.StreamResponse:
    raise ApiError(
        403,
        f"pyswarm's discovery socket does not allow {request.method} {request.path}: it only lists and inspects "
        "services, tasks, networks and nodes. For other calls, use pyswarm's main socket",
    )


def _service(request: web.Request, service: Service) -> bytes:
    shown = with_main_counts(request, service)
    return request.app[JSON_CACHE].get(shown.id, shown, lambda: only(SERVICE, show_service(shown)))


async def _task_converter(request: web.Request) -> Callable[[Task], bytes]:
    cache = request.app[JSON_CACHE]
    networks = {network.id: network for network in await rpc(control(request).list_objects(Network, {}))}

    def show(task: Task) -> bytes:
        spec = cache.get((task.service_id, task.spec_version), task.spec, lambda: only(TASK, show_spec(task)))
        return merge(as_json(only(TASK, show_without_spec(task, networks))), spec)

    return show


def _network(network: Network) -> object:
    return only(NETWORK, show_network(network))


def _node(node: Node) -> object:
    return only(NODE, show_node(node, Roots({}, {})))
