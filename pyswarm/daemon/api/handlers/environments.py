"""The variables that the cluster stores for a stack."""

from aiohttp import web

from manager.rules.variables import undeployed_variables
from manager.transactions.environments import variables_of
from pyswarm.common import api
from pyswarm.common.http import json_response, read_body
from pyswarm.daemon.http.audit import note
from pyswarm.daemon.http.request import control
from pyswarm.daemon.http.response import done
from pyswarm.daemon.wire.fields import Fields


async def inspect(request: web.Request) -> web.Response:
    """Return the stack's stored `Variables` with their values, and the names of the `Undeployed` ones."""
    view, _ = await control(request).read_state()
    stack = request.match_info["stack"]
    variables = variables_of(view, stack)
    shown = api.Environment(Variables=dict(sorted(variables.items())))
    if undeployed := undeployed_variables(view, stack, variables):
        shown["Undeployed"] = undeployed
    return json_response(shown)


async def change(request: web.Request) -> web.Response:
    """Store the variables in `Set`, and remove those in `Unset`. Only `Overwrite` lets a stored value change."""
    cluster = control(request)
    stack = request.match_info["stack"]
    fields = Fields(await read_body(request))
    values = fields.labels("Set")
    unset = list(fields.texts("Unset"))
    overwrites = fields.flag("Overwrite")
    fields.refuse_others()
    await cluster.change_environment(stack, values, unset, overwrites)
    note(request, stack, sorted({*values, *unset}))
    return done(204)
