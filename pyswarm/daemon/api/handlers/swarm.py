"""The cluster: init, settings, join tokens and the unlock key."""

from dataclasses import replace

from aiohttp import web

from identity.unlock import unlock_key_text
from pyswarm.common import api
from pyswarm.common.http import json_response, read_body
from pyswarm.daemon.http.errors import rpc
from pyswarm.daemon.http.request import (
    control,
    flag,
    node_of,
    version,
)
from pyswarm.daemon.http.response import done
from pyswarm.daemon.wire.bootstrap import read_init
from pyswarm.daemon.wire.cluster import read_update, show_swarm
from pyswarm.daemon.wire.fields import Fields


async def init(request: web.Request) -> web.Response:
    return json_response(await node_of(request).init(read_init(await read_body(request))))


async def inspect(request: web.Request) -> web.Response:
    return json_response(show_swarm(await rpc(control(request).get_cluster())))


async def update(request: web.Request) -> web.Response:
    cluster = control(request)
    current = (await rpc(cluster.get_cluster())).spec
    spec, rotations = read_update(await read_body(request), current)
    rotations = replace(
        rotations,
        worker_token=flag(request, "rotateWorkerToken"),
        manager_token=flag(request, "rotateManagerToken"),
        unlock_key=flag(request, "rotateManagerUnlockKey"),
    )
    await rpc(cluster.update_cluster(version(request, "swarm"), spec, rotations))
    return done()


async def unlock_key(request: web.Request) -> web.Response:
    """Return the unlock key; empty if autolock is off. No other response contains it."""
    return json_response(api.UnlockKey(UnlockKey=unlock_key_text(await rpc(control(request).get_unlock_key()))))


async def unlock(request: web.Request) -> web.Response:
    key = Fields(await read_body(request)).text("UnlockKey")
    await node_of(request).unlock(key)
    return done()
