"""The files of a project in a volume. Only the volume's nodes know them."""

import asyncio
import json

from aiohttp import web

from core.docker.file_versions import MAX_KEYS
from core.errors import InvalidArgument, NotFound, Unavailable
from core.model import Node, NodeState, Volume
from manager.rules.bindings import present
from manager.rules.nodes import hostname_of
from proto.streams_pb2 import ProjectFilesRequest, StreamRequest
from pyswarm.common import api
from pyswarm.common.http import json_response
from pyswarm.daemon.http.request import control, node_of, read_large_body
from pyswarm.daemon.node_api import NodeStreams
from pyswarm.daemon.wire.fields import Fields

_TIMEOUT = 120.0
"""Seconds in which a node must respond. It may have to read large files."""


async def compare(request: web.Request) -> web.Response:
    """Return the `Versions` of the project's files that the volume was given, for each of its `Nodes` that has data.

    With up to 1,000 percent-encoded `Paths` in the body, return the versions that these have now. `Unreachable` says
    why nodes are missing.
    """
    name = request.match_info["ref"]
    keys = Fields(await read_large_body(request, advice="send fewer paths")).texts("Paths")
    if len(keys) > MAX_KEYS or not all(map(str.isascii, keys)):
        raise InvalidArgument(f"Paths can have {MAX_KEYS} entries, which must be percent-encoded")
    view, _ = await control(request).read_state()
    volume = view.named(Volume, name)
    nodes = [node for node, _ in present(view, name)] if volume is None else [view.node(volume.node_id)]
    if not nodes:
        raise NotFound(f"volume {name} not found")
    asked = StreamRequest(project_files=ProjectFilesRequest(volume=name, paths=[key.encode() for key in keys]))
    found = api.ComparedVolume(Nodes=[], Unreachable=[])
    await asyncio.gather(*(_ask(node_of(request).streams(), node, asked, found) for node in nodes))
    return json_response(found)


async def _ask(streams: NodeStreams, node: Node | None, asked: StreamRequest, found: api.ComparedVolume) -> None:
    """Add the node's response to `found`."""
    if node is None or node.status.state is NodeState.DOWN:
        found["Unreachable"].append(f"{hostname_of(node)} is down" if node else "it has no home")
        return
    try:
        async with asyncio.timeout(_TIMEOUT), streams.open(node.id, asked) as stream:
            files = json.loads(b"".join([data async for data in stream.data()]))
    except (Unavailable, TimeoutError) as error:
        found["Unreachable"].append(f"{hostname_of(node)}: {str(error) or 'no response'}")
        return
    if files is not None:
        found["Nodes"].append(files | {"NodeID": node.id})
