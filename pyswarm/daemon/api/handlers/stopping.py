"""Stops and starts the services of a stack."""

from aiohttp import web

from pyswarm.common.http import read_body
from pyswarm.daemon.api.author import author
from pyswarm.daemon.http.request import control
from pyswarm.daemon.http.response import done
from pyswarm.daemon.wire.fields import Fields


async def stop(request: web.Request) -> web.Response:
    """[Stop](stacks.md#stop-and-start) the services named in `Services`, or all. Their tasks end after the response.

    A stopped service has the field `Stopped`. Its sidecars show the stop only in the `Phase` of their status.
    """
    return await _change(request, is_stopped=True)


async def start(request: web.Request) -> web.Response:
    """Start the services named in `Services` and their dependencies, or all. Their tasks start after the response."""
    return await _change(request, is_stopped=False)


async def _change(request: web.Request, is_stopped: bool) -> web.Response:
    cluster = control(request)
    fields = Fields(await read_body(request))
    names = list(fields.texts("Services"))
    fields.refuse_others()
    await cluster.set_stopped(request.match_info["stack"], names, is_stopped, author(request))
    return done(204)
