"""Backs up volumes before a release with a migration or a database's new image changes its first service.

The release requests each backup as a user would. A request replaces a running backup, so any backup that ends later
has all data from before the release. No clocks of different nodes are compared.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from core.clock import SECOND
from core.errors import FailedPrecondition, PyswarmError
from core.ids import IdSource
from core.model import (
    BackupSnapshot,
    NodeState,
    Release,
    ReleaseBackup,
    ReleasedService,
    Service,
    ServiceSpec,
    TaskState,
    Volume,
    VolumeAction,
    VolumeCommand,
)
from core.settings import service as service_settings
from core.settings.releases import Action
from core.settings.volumes import BACKUP, BACKUP_BEFORE, BACKUP_MODE, BACKUP_ON_MIGRATION, BackupMode, settings_of
from core.units import format_duration
from manager.diagnosis.quorum import all_volumes
from manager.rules import members
from manager.rules.bindings import present, slots_with_unnamed, tasks_using, users_of
from manager.rules.databases import is_database
from manager.rules.mounts import Mounted, mounted_by, volumes_of_slot
from manager.rules.nodes import is_lost
from manager.rules.releases import count_of, unpacked
from manager.rules.tasks import is_live
from manager.rules.transfers import last_transfer
from manager.state.store import Transaction, View
from manager.stops.guards import Awaited
from manager.storage.volumes import commands, partners, runs, transfers
from manager.teams import policy

RESTART_LIMIT = 300 * SECOND
"""How long (ns) a release waits for the tasks that its backup has stopped. It may be meant to fix these tasks."""
RECENT = 900 * SECOND
"""For how long (ns) after its end a backup counts for an update outside a release."""
_PLAN_LABELS = (BACKUP, BACKUP_MODE, BACKUP_BEFORE)


class BackupFailed(FailedPrecondition):
    def __init__(self, view: View, name: str, reason: str) -> None:
        super().__init__(
            f"cannot back up volume {name} before the release: {reason.rstrip('.')}. "
            f"To deploy without this backup, {_opt_out(view, name)}"
        )


def _opt_out(view: View, name: str) -> str:
    if view.named(Volume, name) is None:
        return f"set the label {BACKUP_ON_MIGRATION} to false"
    return f"run `pyswarm volume update {name} --backup-on-migration false`"


def planned_backups(
    view: View, changed: Sequence[ReleasedService], specs: Mapping[str, ServiceSpec], is_rollback: bool
) -> tuple[ReleaseBackup, ...]:
    """Return the backups of a release that changes these services. `specs` has all services of the stack.

    A rollback does not wait for a database's backup: the release that it undoes has made one.
    """
    labels = _labels_by_volume(view, specs.values())
    names = set(labels)
    if not any(map(_is_migration, changed)):
        updated = (specs[member.name] for member in changed if member.action == Action.UPDATE and not is_rollback)
        databases = (spec for spec in updated if _is_database_with_new_image(view, spec))
        names = {mounted.name for spec in databases for mounted in _volumes_of(view, spec) if not mounted.is_read_only}
    return tuple(ReleaseBackup(name) for name in sorted(names) if _needs_backup(view, name, labels[name]))


def _is_database_with_new_image(view: View, spec: ServiceSpec) -> bool:
    service, container = view.service_by_name(spec.name), spec.task.container
    return service is not None and service.spec.task.container.image != container.image and is_database(container)


def check_recent_backups(view: View, spec: ServiceSpec, now: int) -> None:
    """Raise FailedPrecondition if an update outside a release lacks a backup that a release would make first.

    Such an update cannot wait: once its spec is stored, each task that ends gets a successor with the new image.
    """
    changed = [ReleasedService(spec.name, Action.UPDATE)]
    for backup in planned_backups(view, changed, {spec.name: spec}, is_rollback=False):
        name = backup.volume
        volume = view.named(Volume, name)
        if volume is not None and _has_recent_backup(volume, now):
            continue
        remedy = "set up its backups in an update of their own"
        if volume is not None and settings_of(volume.labels).backup is not None:
            remedy = f"run `pyswarm volume backup {name}`"
        raise FailedPrecondition(
            f"{spec.name} would get a new image, but volume {name} has no backup of the last "
            f"{format_duration(RECENT)}: first {remedy}. To update without one, {_opt_out(view, name)}"
        )


def _has_recent_backup(volume: Volume, now: int) -> bool:
    has_snapshot = any(snapshot.tag == volume.data_tag for snapshot in volume.own_snapshots)
    return has_snapshot and not volume.backup.error and now < volume.backup.finished_at + RECENT


def _labels_by_volume(view: View, specs: Iterable[ServiceSpec]) -> dict[str, dict[str, str]]:
    labels: dict[str, dict[str, str]] = {}
    for spec in specs:
        for mounted in _volumes_of(view, spec):
            labels.setdefault(mounted.name, {}).update(mounted.labels)
    return labels


def _is_migration(member: ReleasedService) -> bool:
    return member.action != Action.REMOVE and (member.is_one_shot or member.had_completed) and not member.smoke_test


def _volumes_of(view: View, spec: ServiceSpec) -> Iterator[Mounted]:
    service = Service(spec=spec)
    slots = {1, *slots_with_unnamed(view, service)}
    if any(mounted.is_per_slot for mounted in mounted_by(service, 1)):
        slots.update(range(2, count_of(spec) + 1))
    for slot in sorted(slots):
        yield from volumes_of_slot(view, service, slot)


def _planned_groups(view: View, release: Release) -> partners.Groups:
    """Return the names of the volumes that each task of the release uses with its sidecars."""
    specs = {spec.name.lower(): spec for spec in unpacked(release.specs).wanted.values()}
    groups: dict[tuple[str, int], set[str]] = {}
    for spec in specs.values():
        sidecar = service_settings.settings_of(spec).sidecar
        main = specs.get(sidecar.main.lower(), spec) if sidecar is not None else spec
        for slot in range(1, max(count_of(main), 1) + 1):
            names = (mounted.name for mounted in volumes_of_slot(view, Service(spec=spec), slot))
            groups.setdefault((main.name, slot), set()).update(names)
    return list(groups.values())


def _needs_backup(view: View, name: str, new_labels: Mapping[str, str]) -> bool:
    volume = view.named(Volume, name)
    if volume is None:  # data without a home cannot be backed up, and the request says so
        return bool(settings_of(new_labels).backup_on_migration and present(view, name))
    settings = settings_of(replace(volume, mount_labels=volume.mount_labels | dict(new_labels)).labels)
    if not volume.has_data or volume.removed:
        return False
    if settings.backup_on_migration is not None:
        return settings.backup_on_migration
    return settings.backup is not None and bool(volume.node_id) and not _is_spare_member(view, volume)


def _is_spare_member(view: View, volume: Volume) -> bool:
    """Return whether the backup of another member is enough. A quorum allows only one pause at a time."""
    service = members.service_of(view, volume)
    if service is None:
        return False
    planned = [item for item in all_volumes(view, service) if settings_of(item.labels).backup is not None]
    chosen = min(planned, key=lambda item: _rank_of_member(view, item), default=volume)
    return chosen.slot != volume.slot


def _rank_of_member(view: View, volume: Volume) -> tuple[bool, bool, int]:
    """Return a key that is lowest for a member that a user has chosen, and then for one whose home is up."""
    return not settings_of(volume.labels).backup_on_migration, not runs.can_run(view, volume), volume.slot


def advance_backups(tx: Transaction, release: Release, ids: IdSource, now: int) -> None:
    """Request the release's backups, or store their snapshots once all are complete. Raises BackupFailed."""
    if any(_was_interrupted(tx, backup) for backup in release.backups):
        tx.change(release, backups=tuple(ReleaseBackup(backup.volume) for backup in release.backups))
    elif all(backup.is_requested for backup in release.backups):
        results = tuple(_with_result(tx, backup, now) for backup in release.backups)
        if all(backup.snapshot for backup in results):
            tx.change(release, backups=results)
    elif not any(_is_briefly_unavailable(tx, backup.volume) for backup in release.backups):
        _apply_new_plans(tx, release, now)
        tx.change(release, backups=_request(tx, release, ids, now))


def _was_interrupted(view: View, backup: ReleaseBackup) -> bool:
    """Return whether a move or restore has ended the backup. The release then asks again afterwards."""
    volume = view.named(Volume, backup.volume)
    if volume is None or not backup.is_requested or not transfers.is_busy(volume):
        return False
    return not volume.backup.run_id and _new_snapshot(volume, backup) is None


def _apply_new_plans(tx: Transaction, release: Release, now: int) -> None:
    """Give the release's backup settings to those of its volumes and their partners that get none from a service.

    The controller of volumes returns to the services' labels when the release no longer waits for the backups.
    """
    labels = _labels_by_volume(tx, unpacked(release.specs).wanted.values())
    planned = _planned_groups(tx, release)
    for backup in release.backups:
        if (first := tx.named(Volume, backup.volume)) is not None:
            for volume in partners.belonging_together(tx, first, lambda other: other.has_data, planned):
                _apply_new_plan(tx, volume, labels.get(volume.spec.name, {}), now)


def _apply_new_plan(tx: Transaction, volume: Volume, labels: Mapping[str, str], now: int) -> None:
    is_used = bool(users_of(tx, volume.spec.name))
    if is_used and settings_of(volume.labels).backup is not None:
        return
    kept = {key: value for key, value in volume.mount_labels.items() if key not in _PLAN_LABELS}
    new = {key: value for key, value in labels.items() if key in _PLAN_LABELS}
    if not is_used:
        new.pop(BACKUP_BEFORE, None)  # no task could run the command
    planned = replace(volume, mount_labels=frozendict(kept | new))
    if settings_of(planned.labels).backup is not None:
        tx.update(runs.with_plan(planned, now))


def last_backup_progress(view: View, release: Release, now: int) -> int:
    """Return when (ns) the release's backups, or the transfers for which they wait, last made progress; 0 if never."""
    times = [0]
    for backup in release.backups:
        if (volume := view.named(Volume, backup.volume)) is not None:
            is_running = backup.is_requested and volume.backup.run_id and not _awaits_node(view, volume)
            times.append(now if is_running else last_transfer(volume, now))
    return max(times)


def _awaits_node(view: View, volume: Volume) -> bool:
    """Return whether the backup may not stop a task, because that could not start again."""
    wait = runs.wait_before_stop(view, volume) if volume.backup.waits_for else None
    return wait is not None and wait.awaited is Awaited.NODE


def _is_briefly_unavailable(view: View, name: str) -> bool:
    """Return whether the volume is being moved or restored, or its home or its quorum may be back soon."""
    volume = view.named(Volume, name)
    home = view.node(volume.node_id) if volume is not None else None
    if volume is None or home is None or is_lost(home):
        return False
    service = members.service_of(view, volume)
    if service is not None and runs.why_backup_waits(view, volume):
        return members.awaits_member(view, service)
    return home.status.state is not NodeState.READY or transfers.is_busy(volume) or not volume.is_installed


def _request(tx: Transaction, release: Release, ids: IdSource, now: int) -> tuple[ReleaseBackup, ...]:
    """Start the backups. Return them with those of the volumes that are copied in the same pauses."""
    requested: dict[str, ReleaseBackup] = {}
    planned = _planned_groups(tx, release)
    for backup in release.backups:
        if backup.volume in requested:
            continue
        command = VolumeCommand(VolumeAction.BACKUP, backup.volume)
        try:
            policy.check_volume_command(tx, command)
            commands.start_backup(tx, backup.volume, ids(), now, planned)
        except PyswarmError as error:
            raise BackupFailed(tx, backup.volume, error.message) from None
        for name in (backup.volume, *_volume(tx, backup.volume).backup.partners):
            volume = _volume(tx, name)
            tx.change(volume, backup=replace(volume.backup, release=release.number))
            requested[name] = ReleaseBackup(name, is_requested=True, earlier_data_at=volume.backup.data_at)
    return tuple(requested.values())


def _with_result(view: View, backup: ReleaseBackup, now: int) -> ReleaseBackup:
    """Return the backup with its snapshot, or unchanged while the release must wait. Raises BackupFailed."""
    volume = _volume(view, backup.volume)
    snapshot = _new_snapshot(volume, backup)
    if snapshot is None and not volume.backup.run_id:
        raise BackupFailed(view, backup.volume, volume.backup.error or "the backup has ended without a newer snapshot")
    if snapshot is None or _is_restarting(view, volume, now):
        return backup
    return replace(backup, target=volume.backup.place, snapshot=snapshot.id, partners=snapshot.partners)


def _new_snapshot(volume: Volume, backup: ReleaseBackup) -> BackupSnapshot | None:
    own = [snapshot for snapshot in volume.own_snapshots if snapshot.tag == volume.data_tag]
    return own[-1] if own and volume.backup.data_at != backup.earlier_data_at else None


def _is_restarting(view: View, volume: Volume, now: int) -> bool:
    """Return whether the backup has stopped tasks that do not run again yet. A migration would fail without them."""
    if settings_of(volume.labels).backup_mode is not BackupMode.STOP:
        return False
    tasks = (task for task, _ in tasks_using(view, volume.spec.name) if is_live(task))
    is_starting = any(task.status.state < TaskState.RUNNING for task in tasks)
    return is_starting and now < volume.backup.finished_at + RESTART_LIMIT


def _volume(view: View, name: str) -> Volume:
    volume = view.named(Volume, name)
    if volume is None:
        raise BackupFailed(view, name, "it was removed")
    return volume
