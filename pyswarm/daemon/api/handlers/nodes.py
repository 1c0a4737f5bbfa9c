"""Nodes."""

from collections.abc import Callable

from aiohttp import web

from core.errors import InvalidArgument
from core.ids import is_id
from core.model import Node
from manager.transactions.cluster import read_cluster, without_keys
from proto.streams_pb2 import StreamRequest, SwarmContainersRequest, SwarmLeave
from pyswarm.common.http import json_response, read_body
from pyswarm.daemon.http.errors import rpc
from pyswarm.daemon.http.request import (
    JSON_CACHE,
    control,
    filters,
    flag,
    node_of,
    version,
)
from pyswarm.daemon.http.response import done, list_response
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.node import read_node_spec, show_node
from pyswarm.daemon.wire.tls import Roots, roots_of


async def list_nodes(request: web.Request) -> web.StreamResponse:
    nodes = await rpc(control(request).list_nodes(filters(request)))
    return await list_response(request, nodes, _shower(request))


async def inspect(request: web.Request) -> web.Response:
    node = await rpc(control(request).get_node(request.match_info["ref"]))
    return json_response(_shower(request)(node))


async def update(request: web.Request) -> web.Response:
    cluster, ref = control(request), request.match_info["ref"]
    wanted, spec = version(request, "node"), read_node_spec(await read_body(request))
    node_id = ref if is_id(ref) else (await rpc(cluster.get_node(ref))).id
    await rpc(cluster.update_node(node_id, wanted, spec, flag(request, "force")))
    return done()


async def remove(request: web.Request) -> web.Response:
    await rpc(control(request).remove_node(request.match_info["ref"], flag(request, "force")))
    return done()


async def leave_docker_swarm(request: web.Request) -> web.Response:
    """Make the node's Docker Engine leave its Docker Swarm, if it has one.

    The engine must be a worker of that Swarm, with the id in the body's field `SwarmNodeID`.
    """
    cluster, swarm_id = control(request), Fields(await read_body(request)).text("SwarmNodeID")
    if not swarm_id:
        raise InvalidArgument("SwarmNodeID is missing: set it to the node's id in Docker Swarm")
    node = await rpc(cluster.get_node(request.match_info["ref"]))
    leave = StreamRequest(swarm_leave=SwarmLeave(node_id=swarm_id))
    async with node_of(request).streams().open(node.id, leave) as stream:
        await stream.receive()
    return done()


async def docker_swarm_containers(request: web.Request) -> web.Response:
    """Return the node's containers of Docker Swarm that have not ended, each with `TaskID`, `Service` and `State`."""
    node = await rpc(control(request).get_node(request.match_info["ref"]))
    asked = StreamRequest(swarm_containers=SwarmContainersRequest())
    async with node_of(request).streams().open(node.id, asked) as stream:
        return web.Response(body=b"".join([data async for data in stream.data()]), content_type="application/json")


def _shower(request: web.Request) -> Callable[[Node], bytes]:
    """Return the function that converts a node to JSON.

    Call this after reading the nodes. Reading them waits until this manager has all changes, also those of the
    cluster's root certificates.
    """
    cache, view = request.app[JSON_CACHE], node_of(request).view()
    roots = roots_of(without_keys(read_cluster(view)).root_ca) if view is not None else Roots({}, {})
    return lambda node: cache.get(node.id, node, lambda: show_node(node, roots), context=roots)
