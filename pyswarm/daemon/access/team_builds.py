"""Handlers for the builds of deployers whose team has the exception `build`."""

from collections.abc import Sequence

from aiohttp import web

from core.docker.images import BUILD_REGISTRY, check_name
from core.docker.oci import architecture_name
from core.errors import FailedPrecondition, NotFound, PermissionDenied
from core.model import TeamSpec
from core.settings.teams import BUILD, Access
from manager.rules.teams import suits_team, team_of
from pyswarm.common.http import read_body
from pyswarm.daemon.access.team_handlers import TEAM_CONTROL, WHOLE_ENGINE, WHOLE_NODE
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


async def build(request: web.Request) -> web.StreamResponse:
    """Build an image for one of the user's own stacks, if this manager satisfies the team's constraints."""
    node, view, pieces = request.app[WHOLE_NODE], request[WHOLE_VIEW], _own_pieces(request)
    job = builds.read_job(Fields(await read_body(request)))
    registry, _, name = job.tags[0].partition("/")
    if registry != BUILD_REGISTRY or len(job.tags) > 1:
        raise Refused(f"the name {job.tags[-1]}, as for the base of another service's build")
    check_name(name)
    note(request, name)
    request[TEAM_CONTROL].require(name)
    team, own_node = team_of(view, name), view.node(node.status().node_id)
    assert team is not None
    _require_exception(request, [team.spec])
    info = await node.engine_info()
    if own_node is None or not suits_team(team.spec, own_node):
        raise FailedPrecondition(
            f"builds run on a manager, but {info['Name']} is outside the constraints of team {team.spec.name} "
            f"({', '.join(team.spec.constraints)}): build on a machine with Docker"
        )
    confined = ConfinedBuild(job, team, request.app[WHOLE_ENGINE], architecture_name(str(info["Architecture"])))
    for folder in job.folders.values():
        if not all(map(pieces.touch, (*folder.listing, *folder.data))):
            raise NotFound("the node lacks a part of the build's folder: try again")
    return await builds.respond(request, builds.builds_of(node), job, confined)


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
