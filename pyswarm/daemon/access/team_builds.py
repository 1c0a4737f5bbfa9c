"""Handlers for the builds of deployers whose team has the exception `build`."""

from collections.abc import Sequence

from aiohttp import web

from core.docker.images import BUILD_REGISTRY, check_name
from core.errors import NotFound, PermissionDenied
from core.model import Node, Team, TeamSpec
from core.settings.teams import BUILD, Access
from manager.rules.nodes import hostname_of
from manager.rules.team_builders import architecture_of, builder_for
from manager.rules.teams import team_of
from pyswarm.common import api
from pyswarm.common.http import json_response, read_body
from pyswarm.daemon.access.team_handlers import TEAM_CONTROL, WHOLE_NODE
from pyswarm.daemon.access.team_images import TeamBlobs, Uploads
from pyswarm.daemon.api.confined_build import ConfinedBuild
from pyswarm.daemon.api.handlers import builds
from pyswarm.daemon.api.team_dockerfile import Refused
from pyswarm.daemon.http.audit import note
from pyswarm.daemon.http.caller import CALLER, WHOLE_VIEW
from pyswarm.daemon.wire.fields import Fields

UPLOADS: web.AppKey[Uploads] = web.AppKey("uploads")


async def missing(request: web.Request) -> web.Response:
    """Return in `Missing` those of `Digests` that the user has not sent lately."""
    return await builds.missing_in(request, _own_pieces(request))


async def upload(request: web.Request) -> web.Response:
    """Store the body as a piece. It counts as an upload of the user."""
    return await builds.upload_to(request, _own_pieces(request))


async def show_builder(request: web.Request) -> web.Response:
    """Return the node on which the user's builds for `stack` and `platform` would run."""
    team = _building_team(request, request.query.get("stack", ""))
    node = _builder(request, team, request.query.get("platform", ""))
    return json_response(api.Builder(Name=hostname_of(node), Architecture=architecture_of(node), HasEngine=True))


async def build(request: web.Request) -> web.StreamResponse:
    """Build an image for one of the user's own stacks, on a node that satisfies the team's constraints."""
    node, pieces = request.app[WHOLE_NODE], _own_pieces(request)
    job = builds.read_job(Fields(await read_body(request)))
    registry, _, name = job.tags[0].partition("/")
    if registry != BUILD_REGISTRY or len(job.tags) > 1:
        raise Refused(f"the name {job.tags[-1]}, as for the base of another service's build")
    check_name(name)
    note(request, name)
    team = _building_team(request, name)
    confined = ConfinedBuild(job, team, _builder(request, team, job.recipe.platform), node.streams())
    for folder in job.folders.values():
        if not all(map(pieces.touch, (*folder.listing, *folder.data))):
            raise NotFound("the node lacks a part of the build's folder: try again")
    return await builds.respond(request, builds.builds_of(node), job, confined)


def _building_team(request: web.Request, name: str) -> Team:
    """Return the team of the stack or image with this name. Raises PermissionDenied if the user may not build it."""
    request[TEAM_CONTROL].require(name)
    team = team_of(request[WHOLE_VIEW], name)
    assert team is not None
    _require_exception(request, [team.spec])
    return team


def _builder(request: web.Request, team: Team, platform: str) -> Node:
    return builder_for(request[WHOLE_VIEW], team, platform, request.app[WHOLE_NODE].status().node_id)


def _own_pieces(request: web.Request) -> TeamBlobs:
    caller = request[CALLER]
    _require_exception(request, [team for team, _ in caller.rights.at_least(Access.DEPLOYER).teams])
    pieces = builds.builds_of(request.app[WHOLE_NODE]).pieces
    return TeamBlobs(pieces, request[TEAM_CONTROL].visible.view, caller, request.app[UPLOADS])


def _require_exception(request: web.Request, teams: Sequence[TeamSpec]) -> None:
    if not any(BUILD in team.allow for team in teams):
        name = teams[0].name if len(teams) == 1 else "TEAM"
        raise PermissionDenied(
            f"{request[CALLER].name} is a deployer, and only admins may build on a node without a team's exception: "
            f"an admin can run `pyswarm team update {name} --allow {BUILD}`. Or build on a machine with Docker"
        )
