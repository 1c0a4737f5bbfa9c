"""Join and leave a cluster. This module does not load the manager's modules, because workers use it too."""

import asyncio
import time

from aiohttp import web

from core.errors import FailedPrecondition
from core.model.network import FIRST_PROBES_TIMEOUT, DataPathState
from core.settings.hazards import HazardCode
from core.words import shortened
from pyswarm.common import api
from pyswarm.common.http import json_response, read_body
from pyswarm.daemon.http.request import flag, node_of
from pyswarm.daemon.http.response import done
from pyswarm.daemon.node_api import NodeApi
from pyswarm.daemon.wire.joining import read_join, read_reconnect

_LONGEST_LIST = 300
"""In bytes."""
_POLL_PERIOD = 0.1
"""In seconds."""


async def join(request: web.Request) -> web.Response:
    """Join a cluster. Fail if the node then completes no handshake; with `detach`, do not wait for one."""
    node = node_of(request)
    await node.join(read_join(await read_body(request)))
    if not flag(request, "detach"):
        await _require_handshake(node)
    return done()


async def _require_handshake(node: NodeApi) -> None:
    """Wait for the result of the node's first probes. Raises FailedPrecondition if its tunnel reaches nobody."""
    end = time.monotonic() + FIRST_PROBES_TIMEOUT
    probed = node.status().data_path
    while probed is not None and probed.state is DataPathState.CHECKING and time.monotonic() < end:
        await asyncio.sleep(_POLL_PERIOD)
        probed = node.status().data_path
    if probed is not None and probed.error:
        raise FailedPrecondition(probed.error)


async def reconnect(request: web.Request) -> web.Response:
    """Give this node new addresses, and connect it to its cluster again. `RemoteAddrs` lists addresses of managers.

    `AdvertiseAddr`, `ListenAddr` and `DataPathAddr` replace those of `/swarm/join`; an absent key keeps its setting.
    `Warnings` says if the node has not reached a leader yet.
    """
    warnings = await node_of(request).reconnect(read_reconnect(await read_body(request)))
    return json_response(api.Warnings(Warnings=list(warnings)))


async def hazards_of_leaving(request: web.Request) -> web.Response:
    """Return the hazards of leaving the cluster. They follow from the managers' last orders, so a worker knows them."""
    homes = node_of(request).status().homes
    if not homes:
        return json_response([])
    names = shortened(", ".join(homes), _LONGEST_LIST)
    message = f"this node has the data of {names}. Their tasks stop, and the data does not move to another node"
    return json_response([api.Hazard(Code=HazardCode.STOPPED, Message=message, Refusal="", Service="", Volume="")])


async def leave(request: web.Request) -> web.Response:
    warnings = await node_of(request).leave(flag(request, "force"))
    return json_response(api.Warnings(Warnings=warnings)) if warnings else done()
