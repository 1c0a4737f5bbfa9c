"""Finds the volumes that are copied in one pause and restored together, such as a database's data and its log.

Whenever one partner is due, all are copied. They have one run id, and their copies have one time.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress

from core.clock import SECOND
from core.errors import FailedPrecondition, InvalidArgument, NotFound
from core.model import BackupSnapshot, CopyKind, Node, Volume, VolumeAction, VolumeCommand, VolumeCopy, VolumeRuns
from core.model.volumes import LATEST, STANDBY
from core.settings.retention import MAX_SNAPSHOTS
from core.settings.volumes import BackupMode, Settings, settings_of
from manager.rules.bindings import used_together, users_of
from manager.rules.teams import team_of
from manager.state.store import View, lookup
from manager.storage.volumes import advice

_SAME_CHANGE = 5 * SECOND
"""A node sets volumes aside one after the other. Copies that are at most so far (ns) apart belong together."""

Groups = Sequence[Collection[str]]
"""For each task that a release will start, the names of the volumes that it uses."""

Terms = Callable[[Settings], object]
"""Returns the settings in which partners must agree; None if the volume gets no copies of one moment."""


def backup_terms(settings: Settings) -> object:
    plan = settings.backup
    if plan is None or settings.backup_mode is BackupMode.LIVE:
        return None
    return plan.target.lower(), settings.backup_mode


def standby_terms(settings: Settings) -> object:
    return settings.standby.node if settings.standby is not None else None


def of_copies(view: View, volume: Volume, terms: Terms, planned: Groups = ()) -> list[Volume]:
    """Return the volume's partners for its next backup or standby copy."""
    if view.node(volume.node_id) is None:
        return []
    own = terms(settings_of(volume.labels))
    return [other for other in _candidates(view, volume, terms, planned) if terms(settings_of(other.labels)) == own]


def copied_apart(view: View, volume: Volume, runs: VolumeRuns, terms: Terms) -> list[str]:
    """Return the names of the other volumes of the volume's tasks that its latest run has not copied."""
    if not runs.started_at:
        return []
    return [name for name in names_of(_candidates(view, volume, terms)) if name not in runs.partners]


def _candidates(view: View, volume: Volume, terms: Terms, planned: Groups = ()) -> list[Volume]:
    """Return the other volumes of the volume's tasks that get the same kind of copies, whatever their terms are."""

    def counts(other: Volume) -> bool:
        has_copies = other.has_data and not other.removed and terms(settings_of(other.labels)) is not None
        return has_copies and other.node_id == volume.node_id and _have_same_team(view, volume, other.spec.name)

    return belonging_together(view, volume, counts, planned)[1:] if counts(volume) else []


def belonging_together(view: View, volume: Volume, counts: Callable[[Volume], bool], planned: Groups) -> list[Volume]:
    """Return the volume, and those that count and that tasks use with it, will use with it, or last used with it."""
    found = {each.id: each for each in used_together(view, volume, counts)}
    unchecked = list(found.values())
    while unchecked:
        for other in _without_common_task(view, unchecked.pop(), planned):
            if other.id not in found and counts(other):
                added = [each for each in used_together(view, other, counts) if each.id not in found]
                found.update((each.id, each) for each in added)
                unchecked += added
    return list(found.values())


def _without_common_task(view: View, volume: Volume, planned: Groups) -> list[Volume]:
    """Return the volumes that are planned with this one, and its last partners while no service mounts either."""
    name = volume.spec.name
    names = {other for group in planned if name in group for other in group}
    if not users_of(view, name):
        names.update(other for other in volume.backup.partners if not users_of(view, other))
    return [other for each in sorted(names) if (other := view.named(Volume, each)) is not None]


def names_of(volumes: Iterable[Volume]) -> tuple[str, ...]:
    return tuple(sorted(volume.spec.name for volume in volumes))


def of_restore(view: View, command: VolumeCommand) -> list[Volume]:
    """Return the further volumes that the command restores, as far as the managers know its snapshot."""
    volume = view.named(Volume, command.name)
    is_in_place = command.action is VolumeAction.RESTORE and command.new_name in ("", command.name)
    if volume is None or command.alone or not is_in_place:
        return []
    if command.snapshot.lower() == STANDBY:
        return _still_partners(view, volume, volume.standby.partners)
    chosen = _known_snapshot(volume, command)
    return _still_partners(view, volume, chosen.partners) if chosen is not None else []


def may_have_unknown_partners(volume: Volume, command: VolumeCommand) -> bool:
    """Return whether only the repository can tell which further volumes the command restores."""
    if command.action is not VolumeAction.RESTORE or command.alone or command.snapshot.lower() == STANDBY:
        return False
    return _known_snapshot(volume, command) is None


def of_adoption(view: View, command: VolumeCommand) -> list[tuple[Volume, VolumeCopy]]:
    """Return the further volumes that the command adopts, each with its copy that was set aside with the named one."""
    if command.action is not VolumeAction.ADOPT or not command.copy_id or command.alone:
        return []
    volume = view.named(Volume, command.name) or view.get(Volume, command.name)
    node = _find_node(view, command.node)
    if volume is None or node is None:
        return []
    named = next((copy for copy in set_aside_on(node, volume.spec.name) if copy.id == command.copy_id), None)
    if named is None:
        return []
    names = {*names_of(used_together(view, volume, lambda other: True)), *volume.backup.partners} - {volume.spec.name}
    found = []
    for other in _still_partners(view, volume, sorted(names)):
        near = [copy for copy in set_aside_on(node, other.spec.name) if abs(copy.at - named.at) <= _SAME_CHANGE]
        if near:
            found.append((other, min(near, key=lambda copy: (copy.id != named.id, abs(copy.at - named.at)))))
    return found


def _find_node(view: View, ref: str) -> Node | None:
    with suppress(NotFound, InvalidArgument):  # the command reports this
        return lookup(view, Node, ref)
    return None


def set_aside_on(node: Node, name: str) -> list[VolumeCopy]:
    """Return the volume's set-aside copies on the node, oldest first."""
    copies = node.volumes.copies_of(name) if node.volumes is not None else []
    return sorted((copy for copy in copies if copy.kind is CopyKind.SET_ASIDE), key=lambda copy: copy.at)


def changed_with(view: View, command: VolumeCommand) -> list[Volume]:
    """Return the further volumes whose data the command replaces."""
    return [*of_restore(view, command), *(other for other, _ in of_adoption(view, command))]


def matching_copy(view: View, command: VolumeCommand, volume: Volume, other: Volume) -> str:
    """Return the `VolumeTransfer.snapshot` for a result of `of_restore`. Raises FailedPrecondition.

    Return an empty string if only the repository can tell. See `reported_partners`.
    """
    if command.snapshot.lower() == STANDBY:
        return _matching_standby(view, volume, other)
    chosen = _known_snapshot(volume, command)
    assert chosen is not None
    match = next((item for item in other.snapshots if item.at == chosen.at), None)
    lists_all_snapshots = 0 < len(other.snapshots) < MAX_SNAPSHOTS
    if match is None and not lists_all_snapshots:
        return ""
    if match is None:
        copy = f"backup of {advice.exact_time_of(chosen.at)}"
        raise mismatch(volume, other.spec.name, copy, _other_snapshot_advice(view, volume, chosen))
    return LATEST if _wants_latest(command) and match == other.newest_snapshot else match.id


def _other_snapshot_advice(view: View, volume: Volume, wanted: BackupSnapshot) -> str:
    """Return the start of a sentence that names the nearest snapshot which all partners have too."""
    names = {name for item in volume.snapshots for name in item.partners}
    times = {other.spec.name: {item.at for item in other.snapshots} for other in _still_partners(view, volume, names)}
    needed = times.keys() & wanted.partners

    def is_complete(item: BackupSnapshot) -> bool:
        return all(item.at in times[name] for name in times.keys() & {*needed, *item.partners})

    complete = [item for item in volume.snapshots if item.owner == wanted.owner and is_complete(item)]
    if not complete:
        return "Choose another one with --from"
    nearest = min(complete, key=lambda item: abs(item.at - wanted.at))
    return f"Restore the nearest complete backup, of {advice.exact_time_of(nearest.at)}, with --from {nearest.id}"


def _wants_latest(command: VolumeCommand) -> bool:
    return command.snapshot.lower() in ("", LATEST)


def _known_snapshot(volume: Volume, command: VolumeCommand) -> BackupSnapshot | None:
    if not volume.snapshots or command.target.lower() not in ("", volume.backup.place.lower()):
        return None
    if _wants_latest(command):
        return volume.newest_snapshot
    return next((item for item in volume.snapshots if item.id.startswith(command.snapshot.lower()[:8])), None)


def _matching_standby(view: View, volume: Volume, other: Volume) -> str:
    node, copy = advice.standby_copies(view, volume.spec.name)[0]
    places = [(place.id, found.at) for place, found in advice.standby_copies(view, other.spec.name)]
    if (node.id, copy.at) not in places:
        raise mismatch(volume, other.spec.name, f"standby copy of {advice.time_of(copy.at)}", "Restore a backup")
    return STANDBY


def mismatch(volume: Volume, partner: str, copy: str, remedy: str) -> FailedPrecondition:
    name = volume.spec.name
    return FailedPrecondition(
        f"volume {name} is restored together with {partner}, which has no {copy}. A database could be "
        f"damaged by data of different times. {remedy}, or add --alone to restore only {name}"
    )


def _still_partners(view: View, volume: Volume, names: Iterable[str]) -> list[Volume]:
    found = (view.named(Volume, name) for name in names if is_still_partner(view, volume, name))
    return [other for other in found if other and not other.removed]


def is_still_partner(view: View, volume: Volume, name: str) -> bool:
    """Return false if the named volume, which need not be stored, now belongs to other tasks or to another team."""
    if not _have_same_team(view, volume, name):
        return False
    users = users_of(view, name)
    if view.named(Volume, name) is None:
        return not users or any(user in users for user in users_of(view, volume.spec.name))
    return not users or name in names_of(used_together(view, volume, lambda other: True))


def _have_same_team(view: View, volume: Volume, name: str) -> bool:
    return team_of(view, volume.spec.name) == team_of(view, name)
