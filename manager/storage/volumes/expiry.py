"""Finds a volume's minimum retention, and predicts what its backups will delete."""

from collections.abc import Sequence
from typing import NamedTuple

from core.clock import SECOND
from core.model import BackupSnapshot, BackupTarget, Volume
from core.settings.retention import History, Retention, expired_together
from core.settings.volumes import TEAMS_MIN_KEEP, BackupPlan, Settings, settings_of
from core.units import format_duration
from manager.rules.teams import team_of
from manager.state.store import View
from manager.storage.volumes import partners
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


class BackupPolicy(NamedTuple):
    """A volume with its present or proposed backup settings."""

    volume: Volume
    settings: Settings
    min_keep: str

    @property
    def plan(self) -> BackupPlan:
        """Without backups, this is a plan that deletes nothing."""
        return self.settings.backup or BackupPlan(self.volume.backup.place)


def present_policies(view: View, volume: Volume) -> list[BackupPolicy]:
    """Return the policy of the volume, and then those of its partners."""
    volumes = (volume, *partners.of_copies(view, volume, partners.backup_terms))
    target = volume.backup.place
    return [BackupPolicy(each, settings_of(each.labels), min_keep_of(view, target, each.spec.name)) for each in volumes]


def remaining_partners(proposed: Sequence[BackupPolicy]) -> list[BackupPolicy]:
    """Return the first policy, and those whose volumes are still backed up in its pause."""
    own, *others = proposed
    terms = partners.backup_terms(own.settings)
    return [own, *(other for other in others if terms and partners.backup_terms(other.settings) == terms)]


def newly_expired(present: Sequence[BackupPolicy], proposed: Sequence[BackupPolicy]) -> list[BackupSnapshot]:
    """Return the first volume's known snapshots that the next backup deletes only under the proposed policies."""
    due = min(map(_next_backup_time, proposed))
    expired_anyway = set(_expired(present, due))
    return [item for item in _expired(proposed, due) if item not in expired_anyway]


def _next_backup_time(policy: BackupPolicy) -> int:
    volume = policy.volume
    last_run = max([volume.backup.finished_at, *(item.at for item in volume.own_snapshots)])
    return max(last_run, due_time(volume.backup, policy.plan, last_run))


def _expired(policies: Sequence[BackupPolicy], due: int) -> list[BackupSnapshot]:
    histories = {}
    for policy in policies:
        volume = policy.volume
        snapshots = [*volume.own_snapshots, BackupSnapshot(at=due, tag=volume.data_tag)]
        histories[volume.id] = History(Retention.of_volume(volume.data_tag, policy.plan, policy.min_keep), snapshots)
    return expired_together(histories, due)[policies[0].volume.id]


def longest_plan(policies: Sequence[BackupPolicy]) -> BackupPlan:
    """Return the plan whose snapshots go back furthest."""
    plans = [policy.plan for policy in policies]
    return next((plan for plan in plans if not plan.keep), None) or max(plans, key=reach_of)


def reach_of(plan: BackupPlan) -> int:
    """Return roughly how far back (ns) the snapshots go that the plan keeps. It must have a `keep`."""
    interval = plan.mean_interval
    return max(count * max(_PERIODS[period], interval) for period, count in plan.keep.items())


def reach_in_words(plan: BackupPlan) -> str:
    reach = reach_of(plan)
    return f"{reach // _DAY} days" if reach >= 2 * _DAY else format_duration(reach)
