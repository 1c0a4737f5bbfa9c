"""Tells users why a volume cannot be used, and what they can do."""

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime

from core.clock import SECOND
from core.model import Availability, BackupTarget, Node, NodeState, Volume, VolumeCopy, VolumeTransfer
from core.model.volumes import STANDBY
from core.settings.volumes import BackupState
from core.words import pluralize
from manager.rules import members
from manager.rules.bindings import leaves_with_drain
from manager.rules.nodes import hostname_of, is_silent, name_of_node
from manager.rules.teams import team_of
from manager.state.store import View
from manager.storage.volumes.homes import backup_state, is_missing, rejoined_home

REMOVED, DOWN, DRAINED, PAUSED = "was removed from the cluster", "is down", "is drained", "is paused"
NOT_CONNECTED, LOST = "has not connected to the leader yet", "has lost the volume"
_UNITS = (("day", 24 * 3600), ("hour", 3600), ("minute", 60))


def obstacle_of(view: View, volume: Volume) -> str:
    """Return why the home cannot start tasks with the volume, such as DOWN; empty if it can."""
    home = view.node(volume.node_id)
    if home is None:
        return REMOVED
    if home.status.state is NodeState.DOWN:
        return DOWN
    if home.spec.availability is Availability.DRAIN and not leaves_with_drain(view, volume):
        return DRAINED
    if home.spec.availability is Availability.PAUSE:
        return PAUSED
    if home.status.state is not NodeState.READY:
        return NOT_CONNECTED
    return LOST if is_missing(view, volume) else ""


def on_obstacle(view: View, volume: Volume, obstacle: str) -> str:
    """Return a sentence about the obstacle, and the commands that help."""
    name, host, home = volume.spec.name, volume.hostname, view.node(volume.node_id)
    is_there = f"volume {name} is on {host}, which {obstacle}"
    if obstacle in (DRAINED, PAUSED):
        return (
            f"{is_there}. Run `pyswarm node update --availability active {host}`, or move the volume with "
            f"`pyswarm volume move {name}`"
        )
    if obstacle == LOST:
        return (
            f"volume {name} is missing on {host}. If you have changed that node's executor or its engine's folder, "
            f"change it back. Otherwise, {_recovery(view, volume, '', 0)}"
        )
    if obstacle == REMOVED and any(hostname_of(node) == host for node in view.nodes()):
        return (
            f"volume {name} is on the earlier node {host}, which {obstacle}; the present node {host} does not have "
            f"its data. Let the earlier node join again. If it is lost for good, {_recovery(view, volume, '', 0)}"
        )
    if obstacle == REMOVED:
        return f"{is_there}. Let {host} join again. If it is lost for good, {_recovery(view, volume, '', 0)}"
    if obstacle == DOWN and (rejoined := rejoined_home(view, volume)) is not None:
        return (
            f"volume {name} is on {hostname_of(rejoined[1])}, which has joined again with a new id. To continue with "
            f"its data, remove the old entry with `pyswarm node rm --force {volume.node_id}`"
        )
    if obstacle == DOWN and is_silent(home):
        return f"{is_there}, but may only have stalled"
    if obstacle == DOWN and home is not None:
        since = home.status.down_since
        for_cache = f". If the volume is a cache, run `pyswarm volume update {name} --placement any`"
        return (
            f"{is_there}{f' since {time_of(since)}' if since else ''}. Start {host}, or join it again if it has "
            f"left. If it is lost for good, {_recovery(view, volume, ' --node-is-off', since)}"
            f"{'' if members.service_of(view, volume) else for_cache}"
        )
    return is_there


def _recovery(view: View, volume: Volume, flag: str, lost_at: int) -> str:
    """Describe the ways to go on without the data on the volume's home. `flag` is appended to each command."""
    if service := members.service_of(view, volume):
        return (
            f"run `pyswarm volume forget {volume.spec.name}{flag}`, so that the member starts empty and copies the "
            f"data of the other members of {service.spec.name}. Some engines must be told first: see "
            "docs/guides/failover-repairs.md"
        )
    ways = [
        *_undo_move(view, volume, flag),
        *_promote_standby(view, volume, flag, lost_at),
        *_return_to_moved_copy(view, volume, flag, lost_at),
        *_restore_backup(volume, flag, lost_at),
        f"start with an empty volume with `pyswarm volume forget {volume.spec.name}{flag}`",
    ]
    text = ", or ".join(ways)
    if volume.snapshots and backup_state(volume) is BackupState.UNREADABLE:
        text += f". Its backup of {time_of(volume.newest_snapshot.at)} {where_backup_lies(view, volume)}"
    return text


def _undo_move(view: View, volume: Volume, flag: str) -> Iterator[str]:
    source = view.node(volume.moved_from)
    if source is not None and not volume.is_installed:
        yield f"undo its last move with `pyswarm volume adopt {volume.spec.name} --node {hostname_of(source)}{flag}`"


def _promote_standby(view: View, volume: Volume, flag: str, lost_at: int) -> Iterator[str]:
    name = volume.spec.name
    for node, copy in standby_copies(view, name):
        if node.status.state is not NodeState.DOWN:
            loss = _loss(copy.at, lost_at)
            command = f"pyswarm volume restore {name} --from standby{flag}"
            yield f"promote the standby copy of {time_of(copy.at)} on {hostname_of(node)}{loss} with `{command}`"
            return


def _return_to_moved_copy(view: View, volume: Volume, flag: str, lost_at: int) -> Iterator[str]:
    name = volume.spec.name
    moved = [(node, copy) for node, copy in copies_of(view, name) if copy.expires_at and node.id != volume.node_id]
    if not moved:
        return
    node, copy = max(moved, key=lambda item: item[1].at)
    loss = _loss(copy.at, lost_at)
    command = f"pyswarm volume adopt {name} --node {hostname_of(node)} --copy {copy.id}{flag}"
    yield f"return to the copy that a move left on {hostname_of(node)} at {time_of(copy.at)}{loss} with `{command}`"


def _restore_backup(volume: Volume, flag: str, lost_at: int) -> Iterator[str]:
    if not volume.snapshots:
        return
    state = backup_state(volume)
    if state is BackupState.UNREADABLE:
        return
    at = volume.newest_snapshot.at
    doubt = ", which no other node has read yet," if state is BackupState.UNCHECKED else ""
    command = f"pyswarm volume restore {volume.spec.name}{flag}"
    yield f"restore the backup of {time_of(at)}{_loss(at, lost_at)}{doubt} with `{command}`"


def _loss(data_at: int, lost_at: int) -> str:
    return f" (the changes of {age_of(lost_at - data_at)} are lost)" if lost_at > data_at else ""


def where_backup_lies(view: View, volume: Volume) -> str:
    """Describe a backup that has failed its check. The text follows a subject such as `the backup`."""
    check, target = volume.backup_check, view.named(BackupTarget, volume.backup.place)
    url = f"the target {volume.backup.place}"
    if target is not None and team_of(view, volume.spec.name) is None:  # a team's users see no target's URL
        url = target.repository(volume.spec.name)
    place = f"{url} on {check.writer}" if url.startswith("/") or not check.error else url
    return f"lies in {place}, and no other node has read it" + (f" ({check.error})" if check.error else "")


def standby_copies(view: View, name: str) -> list[tuple[Node, VolumeCopy]]:
    """Return the volume's complete standby copies on all nodes, the newest first.

    Copies of an earlier volume with the same name are left out.
    """
    volume = view.named(Volume, name)
    since = volume.meta.created_at if volume is not None and volume.node_id else 0
    found = [(node, copy) for node, copy in copies_of(view, name) if copy.id == STANDBY and copy.at > since]
    return sorted(found, key=lambda item: -item[1].at)


def copies_of(view: View, name: str) -> list[tuple[Node, VolumeCopy]]:
    nodes = view.find(Node, "volume", name)
    return [(node, copy) for node in nodes if node.volumes is not None for copy in node.volumes.copies_of(name)]


def on_several_copies(name: str, nodes: Iterable[Node]) -> str:
    *others, last = sorted(map(hostname_of, nodes))
    return (
        f"volume {name} exists on {', '.join(others)} and {last}. Choose the one with the right data: "
        f"`pyswarm volume adopt {name} --node NODE`"
    )


def on_transfer(view: View, name: str, transfer: VolumeTransfer) -> str:
    target = name_of_node(view, transfer.to_node)
    return f"volume {name} is {'moving to' if transfer.is_move else 'being restored on'} {target}"


def time_of(at: int) -> str:
    return f"{datetime.fromtimestamp(at // SECOND, UTC):%Y-%m-%d %H:%M} UTC"


def exact_time_of(at: int) -> str:
    return f"{datetime.fromtimestamp(at // SECOND, UTC):%Y-%m-%d %H:%M:%S} UTC"


def age_of(duration: int) -> str:
    """Return a duration (ns) like `32 minutes`, rounded up."""
    seconds = -(-duration // SECOND)
    unit, size = next((item for item in _UNITS if seconds >= 2 * item[1]), ("second", 1))
    number = -(-seconds // size)
    return f"{number} {pluralize(number, unit)}"
