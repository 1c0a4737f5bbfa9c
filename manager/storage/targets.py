"""Decides when the leader backs up the cluster and checks a backup target, and finds what is wrong with either."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from core.clock import SECOND
from core.errors import FailedPrecondition
from core.model import BackupTarget, Volume, VolumeJobStatus, VolumeRuns
from core.settings.retention import Retention, Snapshots, vanished
from core.settings.volumes import BackupPlan, parse_backup
from core.words import pluralize, shortened
from manager.finding import CLUSTER, Code, Finding, Severity, Subject, SubjectKind
from manager.state.store import Transaction, View, lookup
from manager.storage.volumes.advice import time_of
from manager.storage.volumes.commands import check_target_unused
from manager.storage.volumes.problems import of_runs
from manager.storage.volumes.runs import due_time, finished, started, with_vanished

CLUSTER_REPOSITORY = "_cluster"
"""No volume can have this name."""
PARTS = 8
"""A regular check reads one of so many parts of the data."""
REQUESTED = "requested"
"""The id of a run that a user has requested."""
_CHECK_INTERVAL = 7 * 24 * 3600 * SECOND
_CHECK_RETRY = 3600 * SECOND
_WHOLE = "1/1"
_LONGEST_LIST = 200
"""In bytes."""


class CheckFailure(NamedTuple):
    name: str
    """The repository's name."""
    error: str
    is_damage: bool = False
    """False if the repository could not be read, such as after a timeout."""


def cluster_plan(view: View) -> tuple[BackupTarget, BackupPlan] | None:
    """Return the target and the plan of the cluster's own backups, if it has any."""
    plan = parse_backup(view.cluster.spec.backup) if view.cluster is not None and view.cluster.spec.backup else None
    target = view.named(BackupTarget, plan.target) if plan is not None else None
    return (target, plan) if target is not None and plan is not None else None


def backup_time(runs: VolumeRuns, plan: BackupPlan, now: int) -> int:
    """Return when (ns) the next backup of the cluster is due. A new leader repeats one that was interrupted."""
    return 0 if runs.run_id or not runs.started_at else due_time(runs, plan, now)


def check_time(view: View, target: BackupTarget) -> int | None:
    """Return when (ns) the next check of the target is due; None if there is none."""
    runs, interval = target.check, _check_interval(view)
    if runs.run_id:
        return 0
    if not interval or not repositories_on(view, target):
        return None
    pause = min(_backoff(runs), interval) if runs.failures else interval
    return (runs.finished_at or target.meta.created_at) + pause


def _check_interval(view: View) -> int:
    interval = view.cluster.spec.backup_check if view.cluster is not None else None
    return _CHECK_INTERVAL if interval is None else interval


def _backoff(runs: VolumeRuns) -> int:
    return _CHECK_RETRY << min(runs.failures - 1, 20)


def _is_retry(view: View, target: BackupTarget) -> bool:
    """Return whether the due check comes before its regular time, because the last one has failed."""
    return bool(target.check.failures) and _backoff(target.check) < _check_interval(view)


def parts_to_check(view: View, target: BackupTarget) -> dict[str, str]:
    """Return the repositories that the due check reads, each with its part of the data in restic's form.

    Downloads can cost money. So a retry skips the repositories that have passed, and only damaged ones are read whole.
    """
    names = repositories_on(view, target)
    if target.check.run_id == REQUESTED:
        return dict.fromkeys(names, _WHOLE)
    if _is_retry(view, target):
        names = [name for name in names if name in target.failed_repositories]
    part = f"{target.passed_checks % PARTS + 1}/{PARTS}"
    return {name: _WHOLE if name in target.damaged_repositories else part for name in names}


def checked(view: View, target: BackupTarget, failures: Sequence[CheckFailure], now: int) -> BackupTarget:
    """Return the target with the result of its check. A repository counts as damaged until it passes."""
    status = VolumeJobStatus(data_at=target.check.started_at)
    if failures:
        more = f" ({len(failures) - 1} more repositories have failed)" if len(failures) > 1 else ""
        status = VolumeJobStatus(error=f"repository {failures[0].name}: {failures[0].error}{more}")
    # A lasting fault of one repository must not keep the others at the same part.
    has_given_up = bool(target.check.failures) and not _is_retry(view, target)
    damaged = (item.name for item in failures if item.is_damage or item.name in target.damaged_repositories)
    return replace(
        target,
        check=finished(target.check, status, now),
        passed_checks=target.passed_checks + (not failures or has_given_up),
        failed_repositories=tuple(item.name for item in failures),
        damaged_repositories=tuple(damaged),
    )


def repositories_on(view: View, target: BackupTarget) -> list[str]:
    """Return the names of the repositories that have backups of this cluster or of its volumes.

    A repository that only the volume's home can read has a finding already.
    """
    names = [item.spec.name for item in _volumes_on(view, target) if item.snapshots and not item.backup_check.failures]
    return [CLUSTER_REPOSITORY] * bool(target.cluster_backup.data_at) + sorted(names)


def _volumes_on(view: View, target: BackupTarget) -> list[Volume]:
    name = target.spec.name.lower()
    return [volume for volume in view.all(Volume) if volume.backup.place.lower() == name and not volume.removed]


def known_snapshots(view: View, target: BackupTarget, name: str) -> Snapshots:
    """Return the snapshots that the named repository had after its last backup."""
    if name == CLUSTER_REPOSITORY:
        return (view.get(BackupTarget, target.id) or target).cluster_snapshots
    volume = view.named(Volume, name)
    return volume.snapshots if volume is not None else ()


def cluster_backup_with_vanished(view: View, target: BackupTarget, present: Snapshots, now: int) -> VolumeRuns:
    """Like `with_vanished`, for the cluster's own backups."""
    assert view.cluster is not None
    planned, runs = cluster_plan(view), target.cluster_backup
    retention = Retention(view.cluster.backup_tag, planned[1].keep if planned is not None else {})
    return replace(runs, vanished=tuple(vanished(runs.vanished, target.cluster_snapshots, present, retention, now)))


def record_listing(tx: Transaction, target_id: str, name: str, known: Snapshots, present: Snapshots, now: int) -> int:
    """Store which of the `known` snapshots a check has not found in a repository. Return how many have vanished."""
    target, volume = tx.get(BackupTarget, target_id), tx.named(Volume, name)
    if target is None or known_snapshots(tx, target, name) != known:  # a backup has listed them meanwhile
        return 0
    if volume is None:
        runs = cluster_backup_with_vanished(tx, target, present, now)
        tx.change(target, cluster_backup=runs)
    else:
        runs = with_vanished(volume, present, now)
        tx.change(volume, backup=runs)
    return len(runs.vanished)


def accept_loss(tx: Transaction, ref: str) -> None:
    """Forget the snapshots that have vanished from a target. Raises NotFound."""
    target = lookup(tx, BackupTarget, ref)
    runs = target.cluster_backup
    kept = tuple(item for item in target.cluster_snapshots if item not in runs.vanished)
    tx.change(target, cluster_backup=replace(runs, vanished=()), cluster_snapshots=kept)
    for volume in _volumes_on(tx, target):
        if lost := volume.backup.vanished:
            kept = tuple(item for item in volume.snapshots if item not in lost)
            tx.change(volume, backup=replace(volume.backup, vanished=()), snapshots=kept)


def request_run(tx: Transaction, ref: str, is_check: bool, now: int) -> None:
    """Request a check of a target, or a backup of the cluster to it. Raises NotFound and FailedPrecondition."""
    target, planned = lookup(tx, BackupTarget, ref), cluster_plan(tx)
    if is_check and not repositories_on(tx, target):
        raise FailedPrecondition(f"the backup target {target.spec.name} has no backups of this cluster yet")
    if is_check:
        tx.update(replace(target, check=started(target.check, REQUESTED, now)))
    elif planned is not None and planned[0].id == target.id:
        tx.update(replace(target, cluster_backup=started(target.cluster_backup, REQUESTED, now)))
    else:
        raise FailedPrecondition(f"the cluster is not backed up to this target: run `pyswarm update --backup {ref}`")


def check_unused(view: View, target: BackupTarget) -> None:
    """Raise FailedPrecondition if the cluster or a volume is backed up to the target, or is being restored from it."""
    if (planned := cluster_plan(view)) is not None and planned[0].id == target.id:
        raise FailedPrecondition(
            f"the cluster is backed up to {target.spec.name}: run `pyswarm update --backup off` first"
        )
    check_target_unused(view, target)


def of_targets(view: View, now: int) -> Iterator[Finding]:
    if (planned := cluster_plan(view)) is not None:
        for text in of_runs("the backup of the cluster", planned[0].cluster_backup, planned[1], now):
            remedy = "correct the cause, and try again"
            yield Finding(Code.BACKUP, Severity.WARNING, text, remedy, command="pyswarm backup", subject=CLUSTER)
    for target in view.all(BackupTarget):
        yield from _of_vanished(view, target)
        if target.check.error and repositories_on(view, target):
            yield Finding(
                Code.BACKUP,
                Severity.WARNING,
                f"the check of the backups has failed: {target.check.error}",
                "correct the cause, or move a damaged repository away and back up again; then repeat the check",
                command=f"pyswarm volume target check {target.spec.name}",
                subject=Subject(SubjectKind.BACKUP_TARGET, target.spec.name, target.id),
            )


def _of_vanished(view: View, target: BackupTarget) -> Iterator[Finding]:
    by_owner = {"the cluster": target.cluster_backup.vanished}
    by_owner |= {f"volume {volume.spec.name}": volume.backup.vanished for volume in _volumes_on(view, target)}
    times = [item.at for snapshots in by_owner.values() for item in snapshots]
    if not times:
        return
    owners = shortened(", ".join(sorted(owner for owner in by_owner if by_owner[owner])), _LONGEST_LIST)
    yield Finding(
        Code.BACKUP,
        Severity.ERROR,
        f"backups of {owners} have vanished from {target.spec.name}: {len(times)} "
        f"{pluralize(len(times), 'snapshot')}, up to {time_of(max(times))}",
        "if the target's disk is not mounted, mount it and back up again. If the snapshots are lost for good",
        command=f"pyswarm volume target accept-loss {target.spec.name}",
        subject=Subject(SubjectKind.BACKUP_TARGET, target.spec.name, target.id),
    )
