"""Join and leave a cluster. This module does not load the manager's modules, because workers use it too."""

from aiohttp import web

from core.settings.hazards import HazardCode
from core.words import shortened
from pyswarm.common import api
from pyswarm.common.http import json_response, read_body
from pyswarm.daemon.http.request import flag, node_of
from pyswarm.daemon.http.response import done
from pyswarm.daemon.wire.joining import read_join, read_reconnect

_LONGEST_LIST = 300
"""In bytes."""


async def join(request: web.Request) -> web.Response:
    await node_of(request).join(read_join(await read_body(request)))
    return done()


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
