"""What a team has. Teams themselves use the handlers in `objects`."""

from aiohttp import web

from core.model import Team
from core.settings.teams import is_own
from manager.state.store import lookup
from manager.teams.policy import violations
from manager.teams.quota import usage_of
from manager.teams.teams import objects_of
from pyswarm.common import api
from pyswarm.common.http import json_response
from pyswarm.daemon.http.request import control
from pyswarm.daemon.wire.teams import show_quota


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
