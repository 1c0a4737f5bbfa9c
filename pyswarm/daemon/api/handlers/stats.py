"""The resources that the cluster's nodes, services and tasks use at the moment."""

import re
from contextlib import aclosing

from aiohttp import web

from core.errors import InvalidArgument
from core.logs import logger
from pyswarm.common.http import JSON, as_json, json_response
from pyswarm.daemon.api.usage import ClusterUsage
from pyswarm.daemon.http.errors import rpc
from pyswarm.daemon.http.request import NODE, control, filters, flag

_LONGEST = 60
_SECONDS = re.compile(r"\d{1,2}", re.ASCII)

log = logger("pyswarm.engineapi")


async def stats(request: web.Request) -> web.StreamResponse:
    """Send the resource usage of `Services`, `Tasks` and `Nodes` as a JSON object.

    Each item has `CPU` in cores and `Memory` in bytes. `Missing` lists the nodes without a report, with a `Reason`.

    With `stream`, send a line with a new object every `interval` seconds (1 to 60). `filters` selects tasks by `id`,
    `node` and `service`. With `tasks=0`, leave out the tasks. The nodes measure only while a client reads.
    """
    node, cluster = request.app[NODE], control(request)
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
