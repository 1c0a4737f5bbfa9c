"""The resources that nodes, services and tasks use at the moment, the traffic of routes, and the autoscaler's loads."""

import re
from contextlib import aclosing

from aiohttp import web

from core.errors import InvalidArgument
from core.logs import logger
from pyswarm.common.http import JSON, as_json, json_response
from pyswarm.daemon.findings import autoscaling_of, routing_of
from pyswarm.daemon.http.errors import rpc
from pyswarm.daemon.http.request import (
    control,
    filters,
    flag,
    node_of,
)
from pyswarm.daemon.usage import ClusterUsage
from pyswarm.daemon.usage_history.copies import read_copies
from pyswarm.daemon.wire.autoscale import show_status
from pyswarm.daemon.wire.usage import show_history, show_route_traffic

_LONGEST = 60
_SECONDS = re.compile(r"\d{1,2}", re.ASCII)

log = logger("pyswarm.engineapi")


async def stats(request: web.Request) -> web.StreamResponse:
    """Send the resource usage of `Services`, `Tasks` and `Nodes` as a JSON object.

    Each item has `CPU` in cores and `Memory` in bytes. `Missing` lists the nodes without a report, with a `Reason`.

    With `stream`, send a line with a new object every `interval` seconds (1 to 60). `filters` selects tasks by `id`,
    `node` and `service`. With `tasks=0`, leave out the tasks. A node also has `Disks`: the used share of each,
    by its mount point.
    """
    node, cluster = node_of(request), control(request)
    each_task = flag(request, "tasks") if "tasks" in request.query else True
    usage = ClusterUsage(node.streams(), cluster, filters(request), each_task, _interval(request))
    async with aclosing(usage.results()) as results:
        first = await rpc(anext(results))
        if not flag(request, "stream"):
            return json_response(first)
        response = web.StreamResponse(headers=JSON)
        await response.prepare(request)
        try:
            await response.write(as_json(first) + b"\n")
            async for result in results:
                await response.write(as_json(result) + b"\n")
        except ConnectionResetError:
            log.debug("the client closed its connection to the stats")
        return response


def _interval(request: web.Request) -> int:
    text = request.query.get("interval", "1")
    if not _SECONDS.fullmatch(text) or not 1 <= int(text) <= _LONGEST:
        raise InvalidArgument(f"invalid interval {text!r}: give a number of seconds from 1 to {_LONGEST}")
    return int(text)


async def route_stats(request: web.Request) -> web.Response:
    """List the `Requests`, `ClientErrors` (4xx), `ServerErrors` (5xx) and `FailedConnections` of each route in the last
    minute, and their mean `Latency` in seconds. A new leader begins with 0.

    `filters` selects routes by `service`.
    """
    cluster, chosen = control(request), filters(request)
    if unknown := [key for key in chosen if key != "service"]:
        raise InvalidArgument(f"invalid filter '{unknown[0]}'; valid filters: service")
    named = [await rpc(cluster.get_service(ref)) for ref in chosen.get("service", ())]
    services = {item.id: item for item in named or (await rpc(cluster.read_state())).view.services()}.values()
    return json_response(show_route_traffic(services, await rpc(routing_of(cluster, services))))


async def autoscale_stats(request: web.Request) -> web.Response:
    """List the `Loads` that the autoscaler has last measured for each `ServiceID`.

    Each load has a `Metric`, and the `Value` and `Target` for one task, in CPUs, bytes or requests per second. `Hold`
    tells why the number of replicas does not follow the load.
    """
    cluster = control(request)
    services = (await rpc(cluster.read_state())).view.services()
    return json_response([show_status(status) for status in await rpc(autoscaling_of(cluster, services))])


async def service_usage(request: web.Request) -> web.Response:
    """Return the service's `Points` of the last day, one for each minute, and the `Marks` of releases and alerts.

    A point has what was measured of `CPU` in cores, `Memory` in bytes, `Requests` and `Errors` (5xx) per second, and
    `Latency` in seconds.
    """
    service = await rpc(control(request).get_service(request.match_info["ref"]))
    return await _usage_history(request, service.id)


async def node_usage(request: web.Request) -> web.Response:
    """Return the node's last day, in the same form as a service's. Its points have `CPU`, `Memory` and `Disks`."""
    node = await rpc(control(request).get_node(request.match_info["ref"]))
    return await _usage_history(request, node.id)


async def _usage_history(request: web.Request, object_id: str) -> web.Response:
    view, _ = await rpc(control(request).read_state())
    history = await read_copies(node_of(request).streams(), view, object_id)
    return json_response(show_history(history.points))
