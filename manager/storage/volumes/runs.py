"""Schedules backups and standby copies, and records their results."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from operator import attrgetter

from core.clock import SECOND
from core.errors import FailedPrecondition, PyswarmError
from core.ids import IdSource
from core.model import (
    BackupTarget,
    Node,
    TaskState,
    Volume,
    VolumeJobKind,
    VolumeJobStatus,
    VolumeRuns,
)
from core.settings.cron import DEFAULT_DEADLINE
from core.settings.cron_times import Schedule
from core.settings.retention import MAX_SNAPSHOTS, Retention, Snapshots, is_ahead, vanished, without_future
from core.settings.stops import StopReason
from core.settings.volumes import (
    BACKUP,
    BACKUP_MODE,
    RESTIC,
    RSYNC,
    BackupPlan,
    Policy,
    StandbyPlan,
    parse_backup,
    settings_of,
)
from core.units import parse_duration
from manager.rules import members
from manager.rules.bindings import claimants, policy_of
from manager.rules.nodes import follows_orders, hostname_of, is_lost, is_usable, must_leave, name_of_node
from manager.rules.tasks import is_live
from manager.rules.teams import is_open_to, team_of
from manager.state.store import Transaction, View, lookup
from manager.stops.gate import why_users_must_stay
from manager.stops.guards import Wait
from manager.storage.volumes import advice, partners
from manager.storage.volumes.homes import is_missing
from manager.storage.volumes.transfers import RECHECK, choose_node, is_busy, missing_feature, other_users, status_of

FIRST_RETRY = 30 * SECOND
"""The delay (ns) after a failed run. It doubles with each failure, up to the interval of the runs."""
_BACKOFF_AFTER_PAUSE = 10
"""The delay grows by this factor instead if the failed run has paused or stopped the containers."""
_REST_PER_PAUSE = 100
_LONGEST_REST = 3600 * SECOND
"""After a failed run, the containers run for _REST_PER_PAUSE times its pause, up to this time (ns)."""
_DEADLINE = parse_duration(DEFAULT_DEADLINE)
_SHORTEST_GRACE = 60 * SECOND
_CLOCK_TOLERANCE = 60 * SECOND
"""A copy has its time from the home's clock. It counts for a scheduled time that is up to this much (ns) later."""

Plan = BackupPlan | StandbyPlan
_RunsOf = Callable[[Volume], VolumeRuns]
_BACKUP: _RunsOf = attrgetter("backup")
_STANDBY: _RunsOf = attrgetter("standby")


def is_overdue(runs: VolumeRuns, plan: Plan, now: int) -> bool:
    """Return whether a copy is half an interval and at least a minute late, or its scheduled time was missed."""
    if not runs.enabled_at:
        return False
    if (schedule := _schedule_of(plan)) is None:
        due = max(runs.data_at, runs.enabled_at) + plan.every
    else:
        due = schedule.next_after(max(runs.data_at + _CLOCK_TOLERANCE, runs.enabled_at))
        if runs.started_at < due < now - _DEADLINE:
            return True
    return now > due + max(interval_at(plan, due - 1) // 2, _SHORTEST_GRACE)


def interval_at(plan: Plan, now: int) -> int:
    """Return the interval (ns) of the runs. For a cron schedule, this is the distance between its next two times."""
    if (schedule := _schedule_of(plan)) is None:
        return plan.every
    first = schedule.next_after(now)
    return schedule.next_after(first) - first


def next_time(runs: VolumeRuns, schedule: Schedule, now: int) -> int:
    """Return the first scheduled time (ns) that has had no run, and whose deadline has not passed.

    A run counts for all times before its start, so an outage is followed by one run at most.
    """
    return schedule.next_after(max(runs.started_at, runs.enabled_at or now, now - _DEADLINE - 1))


def _schedule_of(plan: Plan) -> Schedule | None:
    return plan.schedule if isinstance(plan, BackupPlan) else None


def with_backups(view: View, volume: Volume, ids: IdSource, now: int) -> tuple[Volume, int | None]:
    """Return the volume after the next step of its backups, and when (ns) the next backup is due."""
    if (default := default_backup(view, volume)) != volume.default_backup:
        return replace(volume, default_backup=default), None  # its partners get the plan too before a backup starts
    plan, runs = settings_of(volume.labels).backup, volume.backup
    if plan is None or not volume.has_data or volume.removed:
        return replace(volume, backup=_disabled(runs)), None
    volume = with_plan(volume, now)
    runs = volume.backup
    if runs.run_id:
        status = backup_status(view, volume)
        if status.is_done and status.snapshots:
            snapshots = without_future(status.snapshots, max(now, status.data_at))
            runs = with_vanished(volume, status.snapshots, max(now, status.data_at))
            volume = replace(volume, snapshots=tuple(snapshots[-MAX_SNAPSHOTS:]))
        if status.is_ready and (error := _why_no_stop(view, volume) or _why_quorum_ends_backup(view, volume)):
            status = VolumeJobStatus(is_done=True, error=error)
        runs = _continued(view, volume, runs, _with_partners(view, volume, _BACKUP, status), now)
    due = _due_time(view, volume, runs, plan, now)
    if due is not None and due <= now:
        others = partners.of_copies(view, volume, partners.backup_terms)
        if not _are_ready(view, others, _BACKUP):
            return replace(volume, backup=runs), None
        if why_backup_waits(view, volume) or _waits_for_turn(view, volume):
            return replace(volume, backup=runs), now + RECHECK
        # As a manual backup, the one after a restore displaces no scheduled ones, which the user may still want.
        is_manual = runs.follows_restore or any(other.backup.follows_restore for other in others)
        runs = replace(started(runs, ids(), now, is_manual=is_manual), partners=partners.names_of(others))
        if error := why_no_backup(view, volume, plan.target):
            runs = finished(runs, VolumeJobStatus(error=error), now)
        due = _due_time(view, volume, runs, plan, now)
    return replace(volume, backup=runs), due


def default_backup(view: View, volume: Volume) -> str:
    """Return the cluster's plan, unless the volume is a cache, or its team may not use the target."""
    text = view.cluster.spec.backup if view.cluster is not None else ""
    plan = parse_backup(text) if text else None
    if plan is None or policy_of(view, volume.labels) is Policy.ANY:
        return ""
    team = team_of(view, volume.spec.name)
    return text if team is None or f"backup:{plan.target}" in team.spec.allow else ""


def _waits_for_turn(view: View, volume: Volume) -> bool:
    """Return whether a first backup by the cluster's plan waits for that of another volume of the node.

    The plan reaches all volumes at once, and each first backup reads and mirrors the whole volume.
    """
    if volume.backup.started_at or BACKUP in volume.mount_labels or BACKUP in volume.spec.labels:
        return False
    neighbours = (other for other in view.find(Volume, "node", volume.node_id) if other.node_id == volume.node_id)
    return any(other.backup.run_id and not other.backup.data_at for other in neighbours)


def with_vanished(volume: Volume, present: Snapshots, now: int) -> VolumeRuns:
    """Return the volume's backups with the snapshots that its repository has lost, which now has `present`."""
    plan = settings_of(volume.labels).backup or BackupPlan(volume.backup.place)
    retention = Retention.of_volume(volume.data_tag, plan, min_keep="")
    lost = vanished(volume.backup.vanished, volume.snapshots, present, retention, now)
    return replace(volume.backup, vanished=tuple(lost))


def with_plan(volume: Volume, now: int) -> Volume:
    """Return the volume with the target and the schedule of its backup plan, which must exist."""
    plan = settings_of(volume.labels).backup
    assert plan is not None
    if volume.backup.place != plan.target:
        volume = replace(volume, snapshots=(), backup=VolumeRuns(place=plan.target))
    return replace(volume, backup=with_schedule(volume.backup, plan, now))


def store(tx: Transaction, old: Volume, volume: Volume, now: int) -> None:
    """Store the volume. If a backup or standby copy has started since `old`, also start it for the partners."""
    tx.update(volume)
    backup, standby = volume.backup, volume.standby
    if backup.run_id not in ("", old.backup.run_id):
        for other in _named(tx, backup.partners):
            planned = with_plan(other, now)
            tx.update(replace(planned, backup=_joined(planned, volume, _BACKUP)))
    if standby.run_id not in ("", old.standby.run_id):
        for other in _named(tx, standby.partners):
            runs = _enabled(_joined(other, volume, _STANDBY), now)
            tx.update(replace(other, standby=_on_node(runs, standby.place, standby.hostname)))


def _joined(volume: Volume, first: Volume, runs_of: _RunsOf) -> VolumeRuns:
    """Return the volume's runs with the run that its partner `first` has started."""
    run = runs_of(first)
    names = {first.spec.name, *run.partners} - {volume.spec.name}
    runs = started(runs_of(volume), run.run_id, run.started_at, is_manual=run.is_manual)
    return replace(runs, partners=tuple(sorted(names)))


def _named(view: View, names: Sequence[str]) -> list[Volume]:
    return [volume for name in names if (volume := view.named(Volume, name)) is not None]


def _are_ready(view: View, volumes: Sequence[Volume], runs_of: _RunsOf) -> bool:
    return all(can_run(view, volume) and not runs_of(volume).run_id for volume in volumes)


def _with_partners(view: View, volume: Volume, runs_of: _RunsOf, status: VolumeJobStatus) -> VolumeJobStatus:
    """Return the status of the volume's run, or a failure if a partner has left the run without success."""
    own = runs_of(volume)
    if status.is_done or is_busy(volume):
        return status
    for name in own.partners:
        other = runs_of(view.named(Volume, name) or Volume())
        has_finished = not other.run_id and own.started_at == other.started_at <= other.finished_at
        if has_finished and other.error:
            return replace(status, is_done=True, error=other.error, pause=other.pause)
        if not has_finished and other.run_id != own.run_id:
            return replace(status, is_done=True, error=f"the copy of volume {name} in the same run was cancelled")
    return status


def with_schedule(runs: VolumeRuns, plan: BackupPlan, now: int) -> VolumeRuns:
    """Return `runs` switched on, with the plan's schedule. Past times of a new schedule are not due."""
    runs, schedule = _enabled(runs, now), plan.cron and f"{plan.cron} {plan.timezone}"
    return runs if runs.schedule == schedule else replace(runs, schedule=schedule, enabled_at=now)


def backup_status(view: View, volume: Volume) -> VolumeJobStatus:
    return status_of(view, volume.node_id, volume.backup.run_id, volume, VolumeJobKind.BACKUP)


def why_no_backup(view: View, volume: Volume, target: str) -> str:
    home = view.node(volume.node_id)
    if home is not None and (lacks := missing_feature(home, RESTIC)):
        return f"{volume.hostname} cannot make backups: {lacks}"
    return why_no_target(view, target)


def why_backup_waits(view: View, volume: Volume) -> str:
    """Return why a quorum forbids the backup's pause or stop now; empty if it does not."""
    return members.why_volume_is_needed(view, volume) if members.backup_interrupts(volume) else ""


def _why_quorum_ends_backup(view: View, volume: Volume) -> str:
    """Like `why_backup_waits`, but a running backup waits for a node that may be back soon."""
    service = members.service_of(view, volume)
    return "" if service is not None and members.awaits_node(view, service) else why_backup_waits(view, volume)


def wait_before_stop(view: View, volume: Volume) -> Wait | None:
    """Return what the volume's running backup waits for before it stops the tasks, also those of its partners."""
    return why_users_must_stay(view, [volume, *_named(view, volume.backup.partners)], StopReason.BACKUP)


def _why_no_stop(view: View, volume: Volume) -> str:
    """Return why the backup cannot stop all users of the volume. The bound tasks would then be stopped in vain."""
    home = view.node(volume.node_id)
    other = next(other_users(view, volume, home), "") if home is not None else ""
    return other and f"{other}, or set {BACKUP_MODE} to `pause`"


def why_no_target(view: View, name: str) -> str:
    target = view.named(BackupTarget, name)
    if target is None:
        return f"the backup target {name} does not exist: run `pyswarm volume target create {name} URL --secret SECRET`"
    if target.spec.secret and view.secret_by_name(target.spec.secret) is None:  # teams do not see its name
        return f"the secret {target.spec.secret} of the backup target {name} does not exist: create it"
    return ""


def with_standby(view: View, volume: Volume, ids: IdSource, now: int) -> tuple[Volume, int | None]:
    """Return the volume after the next step of its standby copy, and when (ns) the next copy is due."""
    plan, runs = settings_of(volume.labels).standby, volume.standby
    if plan is None or not volume.has_data or volume.removed:
        return replace(volume, standby=_disabled(runs)), None
    if runs.place == volume.node_id:  # the volume has come to the standby node
        runs = VolumeRuns()
    runs = _enabled(runs, now)
    if runs.run_id:
        status = status_of(view, volume.node_id, runs.run_id, volume, VolumeJobKind.SEND_STANDBY)
        error = status_of(view, runs.place, runs.run_id, volume, VolumeJobKind.RECEIVE).error
        if must_leave(view.node(runs.place)):
            error = f"{name_of_node(view, runs.place, runs.hostname)} is down, drained or removed"
        if error and not (status.is_done and not status.error):
            status = VolumeJobStatus(is_done=True, error=error, pause=status.pause)
        runs = _continued(view, volume, runs, _with_partners(view, volume, _STANDBY, status), now)
    due = _due_time(view, volume, runs, plan, now)
    if due is not None and due <= now:
        others = partners.of_copies(view, volume, partners.standby_terms)
        if not _are_ready(view, others, _STANDBY):
            return replace(volume, standby=runs), None
        if members.why_volume_is_needed(view, volume):
            return replace(volume, standby=runs), now + RECHECK
        runs = started(runs, ids(), now)
        try:
            node = _standby_node(view, volume, others, plan)
            runs = replace(_on_node(runs, node.id, hostname_of(node)), partners=partners.names_of(others))
        except PyswarmError as refusal:
            runs = finished(runs, VolumeJobStatus(error=refusal.message), now)
        due = _due_time(view, volume, runs, plan, now)
    return replace(volume, standby=runs), due


def _on_node(runs: VolumeRuns, node_id: str, hostname: str) -> VolumeRuns:
    data_at = runs.data_at if node_id == runs.place else 0
    return replace(runs, place=node_id, hostname=hostname, data_at=data_at)


def _standby_node(view: View, volume: Volume, others: Sequence[Volume], plan: StandbyPlan) -> Node:
    """Return the node for the next standby copy. Raises PyswarmError with the reason if there is none."""
    name = volume.spec.name
    home = view.node(volume.node_id)
    if home is not None and (lacks := missing_feature(home, RSYNC)):
        raise FailedPrecondition(f"{volume.hostname} cannot send it: {lacks}")
    volumes = [volume, *others]
    for each in volumes:
        if each.left is not None and not each.left.is_other_copy and advice.standby_copies(view, each.spec.name):
            raise FailedPrecondition(
                f"volume {each.spec.name} has started without its data, so the copy of that data is not replaced"
            )
    wanted = lookup(view, Node, plan.node) if plan.node else None
    node = wanted or _last_standby_node(view, volumes)
    if node is None or not is_open_to(view, name, node):
        return choose_node(view, volumes, RSYNC, wanted, exclude=volume.node_id)
    if node is home:
        raise FailedPrecondition(f"the standby node {plan.node} is the volume's home: choose another node")
    obstacle = "it is down or drained" if must_leave(node) else missing_feature(node, RSYNC)
    if obstacle:
        raise FailedPrecondition(f"{hostname_of(node)} cannot receive it: {obstacle}")
    return node


def _last_standby_node(view: View, volumes: Sequence[Volume]) -> Node | None:
    """Return the first node of the volumes' last standby copies that is usable, and has not become the home."""
    for volume in volumes:
        node = view.node(volume.standby.place)
        if is_usable(node) and volume.standby.place != volume.node_id:
            return node
    return None


def started(runs: VolumeRuns, run_id: str, now: int, *, is_manual: bool = False) -> VolumeRuns:
    return replace(runs, run_id=run_id, started_at=now, has_stopped=False, waits_for="", is_manual=is_manual, release=0)


def _enabled(runs: VolumeRuns, now: int) -> VolumeRuns:
    """Return `runs` with their schedule switched on. With an interval, the first run is then due at once."""
    if runs.enabled_at:
        return runs
    return replace(runs, enabled_at=now, started_at=runs.started_at if runs.run_id else 0)


def _disabled(runs: VolumeRuns) -> VolumeRuns:
    return replace(runs, run_id="", enabled_at=0, error="", failures=0)


def _continued(view: View, volume: Volume, runs: VolumeRuns, status: VolumeJobStatus, now: int) -> VolumeRuns:
    home = view.node(volume.node_id)
    if status.is_done:
        return finished(runs, status, now)
    if is_lost(home):
        return finished(runs, VolumeJobStatus(error=f"{volume.hostname} {advice.obstacle_of(view, volume)}"), now)
    return replace(runs, run_id="") if is_busy(volume) else runs


def finished(runs: VolumeRuns, status: VolumeJobStatus, now: int) -> VolumeRuns:
    failures = runs.failures + 1 if status.error else 0
    data_at = max(runs.data_at, status.data_at)
    if status.data_at and is_ahead(runs.data_at, now):
        data_at = status.data_at
    if status.data_at or not status.error:
        runs = replace(runs, follows_restore=False)
    return replace(
        runs, run_id="", finished_at=now, error=status.error, failures=failures, data_at=data_at, pause=status.pause
    )


def can_run(view: View, volume: Volume) -> bool:
    """Return whether the home can copy the volume now."""
    home = view.node(volume.node_id)
    is_ready = home is not None and follows_orders(home)
    return is_ready and volume.is_installed and not is_missing(view, volume) and not is_busy(volume)


def _due_time(view: View, volume: Volume, runs: VolumeRuns, plan: Plan, now: int) -> int | None:
    """Return when (ns) the next run starts; None if it waits for an event."""
    if runs.run_id or not can_run(view, volume):
        return None
    # A database that is still being set up has nothing to save, and cannot write a dump.
    if (not runs.started_at or runs.follows_restore) and any(
        is_live(task) and task.status.state < TaskState.RUNNING for task in claimants(view, volume)
    ):
        return None
    return due_time(runs, plan, now)


def due_time(runs: VolumeRuns, plan: Plan, now: int) -> int:
    """Return when (ns) the run after the present one is due."""
    schedule = _schedule_of(plan)
    scheduled = next_time(runs, schedule, now) if schedule is not None else None
    if runs.follows_restore and not runs.failures:
        return 0
    if not runs.started_at:
        return scheduled or 0
    if runs.finished_at < runs.started_at:  # a move or restore has interrupted the last run
        return 0
    if runs.failures:
        factor = _BACKOFF_AFTER_PAUSE if runs.pause else 2
        retry: int = runs.finished_at + FIRST_RETRY * factor ** min(runs.failures - 1, 20)
        regular = scheduled or runs.finished_at + plan.every
        rested = runs.finished_at + min(runs.pause * _REST_PER_PAUSE, _LONGEST_REST)
        return max(min(retry, regular), rested)
    return scheduled or runs.started_at + plan.every
