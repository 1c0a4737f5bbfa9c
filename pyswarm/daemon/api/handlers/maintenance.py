"""The maintenance of a stack's routes."""

import asyncio

from aiohttp import web

from core.errors import DeadlineExceeded
from manager.control import ControlApi
from manager.rules.releases import services_of
from pyswarm.common.http import read_body
from pyswarm.daemon.api.author import author
from pyswarm.daemon.findings import routing_of
from pyswarm.daemon.http.request import control
from pyswarm.daemon.http.response import done
from pyswarm.daemon.wire.fields import Fields

_TIMEOUT = 20.0
_POLL = 0.1


async def start(request: web.Request) -> web.Response:
    """Let the stack's routes respond with 503, except to the networks in `Allow`. Wait until the routers do so."""
    cluster = control(request)
    fields = Fields(await read_body(request))
    allow = list(fields.texts("Allow"))
    fields.refuse_others()
    return await _change(request, cluster, enabled=True, allow=allow)


async def end(request: web.Request) -> web.Response:
    """End the maintenance of the stack's routes. Wait until the routers have ended it."""
    return await _change(request, control(request), enabled=False, allow=[])


async def _change(request: web.Request, cluster: ControlApi, enabled: bool, allow: list[str]) -> web.Response:
    stack = request.match_info["stack"]
    await cluster.set_maintenance(stack, enabled, allow, author(request))
    await _wait_for_routers(cluster, stack)
    return done(204)


async def _wait_for_routers(cluster: ControlApi, stack: str) -> None:
    view, _ = await cluster.read_state()
    services = services_of(view, stack).values()
    try:
        async with asyncio.timeout(_TIMEOUT):
            while (await routing_of(cluster, services)).pending:  # noqa: ASYNC110 - only the leader gets the acks
                await asyncio.sleep(_POLL)
    except TimeoutError:
        raise DeadlineExceeded(
            f"the change is stored, but not all routers have confirmed it within {_TIMEOUT:g} s: see `pyswarm status`"
        ) from None
