"""The router, which serves the routes of services."""

import asyncio
from contextlib import suppress

from aiohttp import web

from core.errors import OutOfSequence
from manager.control.api import ControlApi
from manager.routing.router_keeper import awaits_image
from manager.routing.settings import router_of
from pyswarm.common.http import json_response, read_body
from pyswarm.daemon.api.author import author
from pyswarm.daemon.http.request import control
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.router import changed_settings, show_router

_ATTEMPTS = 10
_IMAGE_TIMEOUT = 30.0
_POLL = 0.05


async def inspect(request: web.Request) -> web.Response:
    """Return the router's settings in `Spec`, its `ServiceID` while routes exist, and a `Problem` if it cannot run."""
    view, _ = await control(request).read_state()
    return json_response(show_router(view))


async def update(request: web.Request) -> web.Response:
    """Change the settings that the body names, and return the router. The body has the form of `Spec`.

    With `Restart`, the router's tasks are replaced. With `RenewImage`, the leader makes the default image again.
    """
    cluster, body = control(request), await read_body(request)
    for attempts_left in reversed(range(_ATTEMPTS)):
        fields, view = Fields(body), (await cluster.read_state()).view
        restart, renew_image = fields.flag("Restart"), fields.flag("RenewImage")
        spec = changed_settings(view, fields)
        try:
            await cluster.update_router(router_of(view).meta.version, spec, restart, renew_image, by=author(request))
            break
        except OutOfSequence:  # the leader also writes this object
            if not attempts_left:
                raise
    await _wait_for_image(cluster)
    return await inspect(request)


async def _wait_for_image(cluster: ControlApi) -> None:
    """Wait until the service has a new default image, so that the client can follow its update."""
    with suppress(TimeoutError):
        async with asyncio.timeout(_IMAGE_TIMEOUT):
            while awaits_image((await cluster.read_state()).view):  # noqa: ASYNC110
                await asyncio.sleep(_POLL)
