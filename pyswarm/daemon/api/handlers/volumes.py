"""The volumes that the cluster keeps track of. Docker's calls for volumes go to the node's engine instead."""

from collections.abc import Iterator

from aiohttp import web

from core.errors import NotFound
from core.model import LocalState, Node, Volume, VolumeAction, VolumeCommand, VolumeSpec
from manager.control.filters import filter_volumes
from manager.hazards.hidden import changed_mounts, changed_settings
from manager.hazards.nodes import of_drain
from manager.hazards.proposal import Proposal
from manager.rules import bindings
from manager.rules.nodes import hostname_of
from manager.rules.tasks import is_live
from manager.state.lookup import find_service
from manager.state.store import View, lookup
from manager.storage.volumes import problems
from manager.storage.volumes.findings import of_tasks
from manager.validation import validate_service_spec
from pyswarm.common import api
from pyswarm.common.http import json_response, read_body
from pyswarm.daemon.http.audit import note
from pyswarm.daemon.http.request import control, filters, flag, node_of
from pyswarm.daemon.http.response import done, list_response
from pyswarm.daemon.wire.service import read_service_spec
from pyswarm.daemon.wire.volumes import read_command, show_snapshot, show_unbound, show_volume


async def list_volumes(request: web.Request) -> web.StreamResponse:
    """Return the bound volumes that match `filters`. With `all`, add the other named volumes of each node.

    Those have `Bound: false`, and only `Name`, `NodeID`, `Hostname` and `Services`.
    """
    view, now = await control(request).read_state()
    volumes, matches = filter_volumes(view, filters(request))
    if flag(request, "all"):
        volumes += _unbound(view)

    def show(volume: Volume) -> api.VolumePlace:
        return show_volume(view, volume, now) if volume.id else show_unbound(view, volume)

    return await list_response(request, list(filter(matches, volumes)), show)


async def inspect(request: web.Request) -> web.Response:
    """Return a volume.

    Its home is in `NodeID` and `Hostname`. It has a `Size` in bytes, a `Placement`, `Labels`, `Services`, `Copies`,
    `Snapshots` and `Problems`, and possibly the state of a `Transfer`, a `Backup` and a `Standby` copy.
    """
    return await _respond_volume(request, request.match_info["ref"])


async def stored_backups(request: web.Request) -> web.Response:
    """Return all snapshots that the backup target `target` has of volumes with this name, oldest first.

    The default is the volume's target. With `target`, the volume need not exist. The manager reads the repository, so
    it needs restic. A snapshot without `At` is damaged.
    """
    name = request.match_info["ref"]
    view, _ = await control(request).read_state()
    volume = view.named(Volume, name) or view.get(Volume, name) or Volume(spec=VolumeSpec(name))
    target = request.query.get("target") or volume.backup.place
    if not target:
        raise NotFound(f"no backups of volume {name} are known: name their backup target with the parameter `target`")
    snapshots = await node_of(request).stored_backups(target, volume.spec.name)
    return json_response([show_snapshot(volume, snapshot) for snapshot in snapshots])


async def command(request: web.Request) -> web.Response:
    """Start the action that the path's last word names, and return the volume. The work continues afterwards.

    The actions are those of `pyswarm volume`; `cancel` is `move --cancel`. If it has deleted a volume that only a
    failed restore had created, the status is 204. The body may have these fields:

    - `update`: `Labels`, `RemovedLabels`
    - `adopt`: `Node`, `Copy`, `NodeIsOff`, `Alone`
    - `forget`: `NodeIsOff`
    - `move`: `Node`
    - `restore`: `Node`, `Snapshot`, `Target`, `NewName`, `Replace`, `NodeIsOff`, `Alone`
    """
    cluster, action = control(request), VolumeAction[request.path.rpartition("/")[2].upper()]
    wanted = read_command(action, request.match_info["ref"], await read_body(request))
    if wanted.new_name:
        note(request, wanted.name, ["new_name"])
    await cluster.command_volume(wanted)
    try:
        return await _respond_volume(request, wanted.new_name or wanted.name)
    except NotFound:
        if action is not VolumeAction.CANCEL:
            raise
        return done(204)


async def remove(request: web.Request) -> web.Response:
    """Request the removal of a volume, or of one copy. The nodes delete the data afterwards.

    The parameters `node`, `copy` and `force` mean the same as the flags of `pyswarm volume rm`.
    """
    wanted = VolumeCommand(
        VolumeAction.REMOVE,
        request.match_info["ref"],
        node=request.query.get("node", ""),
        copy_id=request.query.get("copy", ""),
        force=flag(request, "force"),
    )
    if wanted.copy_id:
        note(request, wanted.name, ["copy_id"])
    await control(request).command_volume(wanted)
    return done(204)


async def of_service(request: web.Request) -> web.Response:
    """Return the `Problems` with a service's volumes. This is much cheaper than an explanation."""
    view, now = await control(request).read_state()
    service = find_service(view, request.match_info["ref"])
    found = of_tasks(view, service, list(filter(is_live, view.tasks_of_service(service.id))), now)
    return json_response(api.VolumeNotes(Problems=[finding.message for finding in found]))


async def of_spec(request: web.Request) -> web.Response:
    """Return in `Plan` where the volumes of a service are, and the `Warnings` that its creation would give.

    The body is the service's spec.
    """
    cluster, spec = control(request), read_service_spec(await read_body(request))
    validate_service_spec(spec)
    view, _ = await cluster.read_state()
    proposal = Proposal(specs={spec.name: spec})
    hidden = [*changed_mounts(view, proposal), *changed_settings(view, proposal)]
    plan = [*problems.plan_of(view, spec), *(hazard.message for hazard in hidden)]
    return json_response(api.VolumeNotes(Plan=plan, Warnings=problems.of_spec(view, spec)))


async def of_node(request: web.Request) -> web.Response:
    """Return in `Drain` what a drain of the node means for its volumes and for the paths that services mount."""
    view, _ = await control(request).read_state()
    node = lookup(view, Node, request.match_info["ref"])
    messages = dict.fromkeys(hazard.message for hazard in of_drain(view, node))
    return json_response(api.VolumeNotes(Drain=list(messages)))


async def _respond_volume(request: web.Request, ref: str) -> web.Response:
    view, now = await control(request).read_state()
    try:
        volume = lookup(view, Volume, ref)
    except NotFound:
        if hosts := ", ".join(sorted(hostname_of(node) for node, _ in bindings.present(view, ref))):
            raise NotFound(
                f"volume {ref} has no home in the cluster; it exists on {hosts}. Use `docker volume` there, or give "
                f"it a home with `pyswarm volume adopt {ref} --node NODE`"
            ) from None
        raise
    return json_response(show_volume(view, volume, now))


def _unbound(view: View) -> Iterator[Volume]:
    """Yield each engine's volume that is not a bound volume on its home, as an object without an id."""
    for node in view.nodes():
        for local in node.volumes.volumes if node.volumes is not None else ():
            bound = view.named(Volume, local.name)
            if local.state is LocalState.PRESENT and (bound is None or bound.node_id != node.id):
                yield Volume(spec=VolumeSpec(local.name), node_id=node.id)
