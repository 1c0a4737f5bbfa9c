"""Keeps a step of the clock from repeating a scheduled backup."""

from dataclasses import replace

from core.model import BackupTarget, Volume, VolumeRuns
from core.settings.volumes import BackupPlan, settings_of
from manager.state.store import Transaction
from manager.state.store.times import Step, moved
from manager.storage.targets import cluster_plan


def realign_backups(tx: Transaction, step: Step) -> None:
    """Let no scheduled backup start within half an interval of the last one. `tx` has the times before the step."""
    for volume in tx.all(Volume):
        if runs := _realigned(volume.backup, settings_of(volume.labels).backup, step):
            tx.update(replace(moved(volume, step), backup=runs))
    if (planned := cluster_plan(tx)) is not None:
        target: BackupTarget = planned[0]
        if runs := _realigned(target.cluster_backup, planned[1], step):
            tx.update(replace(moved(target, step), cluster_backup=runs))


def _realigned(runs: VolumeRuns, plan: BackupPlan | None, step: Step) -> VolumeRuns | None:
    """Return the runs after the step; None if it is enough to move their times."""
    if plan is None or plan.schedule is None or not (runs.started_at and runs.enabled_at):
        return None
    after = moved(runs, step)
    rested_at = after.started_at + plan.schedule.rest_after(runs.started_at)
    return replace(after, enabled_at=max(after.enabled_at, rested_at))
