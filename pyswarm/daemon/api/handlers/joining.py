"""Join and leave a cluster. This module does not load the manager's modules, because workers use it too."""

from aiohttp import web

from pyswarm.common import api
from pyswarm.common.http import json_response, read_body
from pyswarm.daemon.http.request import flag, node_of
from pyswarm.daemon.http.response import done
from pyswarm.daemon.wire.joining import read_join


async def join(request: web.Request) -> web.Response:
    await node_of(request).join(read_join(await read_body(request)))
    return done()


async def leave(request: web.Request) -> web.Response:
    warnings = await node_of(request).leave(flag(request, "force"))
    return json_response(api.Warnings(Warnings=warnings)) if warnings else done()
