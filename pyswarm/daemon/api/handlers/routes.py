"""The routes of services."""

from aiohttp import web

from core.routes import route_fields
from manager.control.validation import validate_service_spec
from pyswarm.common.http import read_body
from pyswarm.daemon.http.request import control
from pyswarm.daemon.http.response import done
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.secrets_and_configs import read_secret_spec
from pyswarm.daemon.wire.service import read_service_spec


async def check(request: web.Request) -> web.Response:
    """Check the routes that a stack would have after a deployment, and change nothing.

    The body has the specs of the `Services`, the names of the services that would be `Removed`, and the specs of the
    `Secrets` with certificates.
    """
    cluster, fields = control(request), Fields(await read_body(request))
    specs = [read_service_spec(item) for item in fields.items("Services")]
    removed, secrets = fields.texts("Removed"), [read_secret_spec(item) for item in fields.items("Secrets")]
    fields.refuse_others()
    for spec in specs:
        validate_service_spec(spec)
    await cluster.check_stack_routes(specs, removed, secrets)
    if any(route_fields(spec.labels) for spec in specs):
        await cluster.check_router_image()
    return done(204)
