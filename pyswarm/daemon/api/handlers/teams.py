"""What a team has. Teams themselves use the handlers in `objects`."""

from aiohttp import web

from core.errors import InvalidArgument
from core.model import Team
from core.settings.teams import is_own
from manager.rules.teams import team_of
from manager.state.store import lookup
from manager.teams.policy import violations
from manager.teams.quota import usage_of
from manager.teams.review import default_limits, objections
from manager.teams.teams import objects_of
from pyswarm.common import api
from pyswarm.common.http import json_response
from pyswarm.daemon.api.many_services import compute, compute_on
from pyswarm.daemon.http.audit import record
from pyswarm.daemon.http.request import control, read_large_body
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.networks import read_network_spec
from pyswarm.daemon.wire.service import read_service_spec
from pyswarm.daemon.wire.teams import show_limits, show_objection, show_quota


async def usage(request: web.Request) -> web.Response:
    """Return the team's `Usage` of its quota, its `VolumeBytes`, its `Objects`, and its services' `Violations`."""
    view, _ = await control(request).read_state()
    team = lookup(view, Team, request.match_info["ref"])
    volumes = (local for node in view.nodes() if node.volumes for local in node.volumes.volumes)
    specs = [service.spec for service in view.services() if is_own(team.spec, service.spec.name)]
    found = api.TeamUsage(
        Usage=show_quota(usage_of(view, team)),
        VolumeBytes=sum(local.size for local in volumes if is_own(team.spec, local.name)),
        Objects=objects_of(view, team.spec),
        Violations=[f"service {spec.name}: {text}" for spec in specs for text in violations(view, spec)],
    )
    return json_response(found)


async def review(request: web.Request) -> web.Response:
    """Compare the specs of a stack's `Services` and `Networks` with the settings of its `Team`, and change nothing.

    The response has all `Refusals`, each with the `Flag` of `team update` that lifts it, and the services'
    `DefaultLimits`. With the parameter `intent`, such as `deploy`, refusals get a line in the audit trail.
    """
    stack = request.match_info["stack"]
    view, _ = await control(request).read_state()
    fields = Fields(await read_large_body(request))
    items = fields.items("Services")
    services = await compute(len(items), lambda: [read_service_spec(item) for item in items])
    networks = [read_network_spec(item) for item in fields.items("Networks")]
    fields.refuse_others()
    if not services:
        raise InvalidArgument("send the spec of at least one service, in Services")
    team = team_of(view, stack)
    if team is None:
        return json_response(api.PolicyReview(Team="", Refusals=[], DefaultLimits={}))
    found = await compute_on(view, len(items), lambda state: list(objections(state, team, stack, services, networks)))
    refusals = [show_objection(item) for item in found]
    if refusals and "intent" in request.query:
        record(request, 403)
    limits = {name: show_limits(item) for name, item in default_limits(team.spec, services).items()}
    return json_response(api.PolicyReview(Team=team.spec.name, Refusals=refusals, DefaultLimits=limits))
