"""Finds a volume's minimum retention, and predicts what its backups will delete."""

from core.clock import SECOND
from core.model import BackupSnapshot, BackupTarget, Volume
from core.settings.retention import Retention
from core.settings.volumes import TEAMS_MIN_KEEP, BackupPlan, settings_of
from core.units import format_duration
from manager.queries.teams import team_of
from manager.state.store import View
from manager.storage.volumes.runs import due_time

_HOUR = 3600 * SECOND
_DAY = 24 * _HOUR
_PERIODS = {"last": 0, "hourly": _HOUR, "daily": _DAY, "weekly": 7 * _DAY, "monthly": 30 * _DAY, "yearly": 365 * _DAY}


def min_keep_of(view: View, target_name: str, volume_name: str) -> str:
    """Return the volume's minimum retention on the target, like `BackupTargetSpec.min_keep`; empty for none."""
    target = view.named(BackupTarget, target_name)
    if target is not None and target.spec.min_keep:
        return target.spec.min_keep
    return default_min_keep(view, volume_name)


def default_min_keep(view: View, volume_name: str) -> str:
    """Return the minimum on a target that sets none. Outside of teams, only admins can change `keep`."""
    return TEAMS_MIN_KEEP if team_of(view, volume_name) else ""


def newly_expired(view: View, volume: Volume, plan: BackupPlan, min_keep: str) -> list[BackupSnapshot]:
    """Return the known snapshots that the next backup deletes with these settings, but not with the present ones."""
    last_run = max(volume.backup.finished_at, volume.newest_snapshot.at)
    due = max(last_run, due_time(volume.backup, plan, last_run))
    snapshots = [*volume.own_snapshots, BackupSnapshot(at=due, tag=volume.data_tag)]
    present_plan = settings_of(volume.labels).backup or BackupPlan(plan.target)
    present_minimum = min_keep_of(view, plan.target, volume.spec.name)
    present = Retention.of_volume(volume.data_tag, present_plan, present_minimum)
    proposed = Retention.of_volume(volume.data_tag, plan, min_keep)
    expired_anyway = set(present.expired(snapshots, due))
    return [item for item in proposed.expired(snapshots, due) if item not in expired_anyway]


def reach_of(plan: BackupPlan) -> int:
    """Return roughly how far back (ns) the snapshots go that the plan keeps. It must have a `keep`."""
    interval = plan.mean_interval
    return max(count * max(_PERIODS[period], interval) for period, count in plan.keep.items())


def reach_in_words(plan: BackupPlan) -> str:
    reach = reach_of(plan)
    return f"{reach // _DAY} days" if reach >= 2 * _DAY else format_duration(reach)
