"""Decides which snapshots of a backup repository stay. Nodes delete by these rules, and managers predict by them."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from itertools import pairwise
from typing import NamedTuple

from core.clock import SECOND, SETTLING_TIME
from core.model import BackupSnapshot
from core.settings.volumes import BackupPlan, parse_min_keep

_DAY = 24 * 3600 * SECOND
_CLOCK_SKEW = 5 * SECOND
"""The usual difference between the clocks of two nodes is smaller."""
MANUAL_LIFETIME = 7 * _DAY
"""A manual backup stays at least so long (ns)."""
MAX_SNAPSHOTS = 200
"""The managers store at most so many snapshots of a volume."""
_PERIOD_FORMATS = {"hourly": "%Y-%j %H", "daily": "%Y-%j", "weekly": "%G-%V", "monthly": "%Y-%m", "yearly": "%Y"}

Snapshots = Sequence[BackupSnapshot]
"""Always sorted, with the oldest first."""


@dataclass(frozen=True, slots=True)
class Retention:
    """The rules for the snapshots with one tag. The counts are by period, as in `BackupPlan.keep`."""

    tag: str
    keep: Mapping[str, int] = field(default_factory=dict)
    """Keeps the last snapshot of each period, as restic does. If empty, all snapshots stay."""
    min_keep: Mapping[str, int] = field(default_factory=dict)
    """Keeps the first snapshot of each period, which no later backup can displace."""
    interval: int = 0
    """The time (ns) between the plan's own backups; 0 if no partner can cause further ones."""
    doubts_gaps: bool = True
    """Whether a gap of more than two intervals may come from a clock that is ahead."""

    @classmethod
    def of_volume(cls, tag: str, plan: BackupPlan, min_keep: str) -> Retention:
        return cls(tag, plan.keep, parse_min_keep(min_keep), plan.mean_interval)

    def expired(self, snapshots: Snapshots, now: int) -> list[BackupSnapshot]:
        """Return the snapshots to delete. The newest one with the tag always stays.

        Snapshots that may come from a wrong clock are judged among themselves, so that they displace no others.
        """
        if not self.keep:
            return []
        tagged = [item for item in snapshots if item.tag == self.tag]
        series = [item for item in tagged if item.at <= now + _CLOCK_SKEW]
        expired = self._expired_of(tagged[len(series) :], now)
        if count := self._count_before_gap(series, now):
            before, series = series[:count], series[count:]
            expired += self._expired_of(before, before[-1].at)
        return sorted([*self._expired_of(series, now), *expired], key=lambda item: item.at)

    def _count_before_gap(self, snapshots: Snapshots, now: int) -> int:
        """Return how many snapshots precede an unusual gap that has ended within the last day; 0 if there is none."""
        if not (self.doubts_gaps and self.interval):
            return 0
        longest = max(2 * self.interval, _DAY)
        gaps = enumerate(pairwise([*(item.at for item in snapshots), now]), 1)
        return next((count for count, (begin, end) in gaps if end - begin > longest and now - end < _DAY), 0)

    def _expired_of(self, tagged: Snapshots, now: int) -> list[BackupSnapshot]:
        scheduled = [item for item in tagged if not item.is_manual]
        kept = {item for item in tagged if item.is_manual and now < item.at + MANUAL_LIFETIME}
        own_series = self._one_per_interval(scheduled)
        for period, count in self.keep.items():
            kept.update(_last_of_periods(tagged, period, count))
            kept.update(_last_of_periods(scheduled, period, count))  # manual backups must not displace these
            kept.update(_last_of_periods(own_series, period, count))  # nor must a partner's more frequent ones
        for period, count in self.min_keep.items():
            kept.update(_first_of_periods(tagged, period, count))
        return [item for item in tagged if item not in kept]

    def _one_per_interval(self, snapshots: Snapshots) -> Snapshots:
        """Return about as many snapshots as the volume would have without its partners' schedules."""
        if not self.interval or not any(item.partners for item in snapshots):
            return snapshots
        last_of_intervals = {item.at // self.interval: item for item in snapshots}
        return list(last_of_intervals.values())


class History(NamedTuple):
    retention: Retention
    snapshots: Snapshots


def is_ahead(time: int, now: int) -> bool:
    """Return whether the time of a backup lies so far in the future that one of the two clocks was wrong."""
    return time > now + SETTLING_TIME


def without_future(snapshots: Snapshots, now: int) -> Snapshots:
    """Return the snapshots without those from a clock that was ahead, unless there are no others.

    They would count as the newest ones until their date has come.
    """
    return [item for item in snapshots if not is_ahead(item.at, now)] or snapshots


def expired_together[K](histories: Mapping[K, History], now: int) -> dict[K, list[BackupSnapshot]]:
    """Return the snapshots to delete for each of the partners. A pause stays whole while any of them keeps it."""
    expired = {key: retention.expired(snapshots, now) for key, (retention, snapshots) in histories.items()}
    kept_pauses: set[int] = set()
    for key, history in histories.items():
        kept = set(history.snapshots).difference(expired[key])
        kept_pauses.update(item.at for item in kept if item.partners)
    return {key: [item for item in items if item.at not in kept_pauses] for key, items in expired.items()}


def vanished(earlier: Snapshots, known: Snapshots, present: Snapshots, retention: Retention, now: int) -> Snapshots:
    """Return the snapshots that a repository has lost. It had those that are `known`, and had lost the `earlier` ones.

    Those that may have expired do not count. Neither do any if `present` may have been cut to MAX_SNAPSHOTS.
    """
    ids = {item.id for item in present}
    gone = [item for item in known if item.id not in ids and item.tag == retention.tag]
    history = sorted([*gone, *present], key=lambda item: item.at)
    expired = gone if len(present) == MAX_SNAPSHOTS else replace(retention, doubts_gaps=False).expired(history, now)
    lost = {*(item for item in earlier if item.id not in ids), *(item for item in gone if item not in expired)}
    return sorted(lost, key=lambda item: item.at)[-MAX_SNAPSHOTS:]


def listed(snapshots: Snapshots, owner: str) -> tuple[BackupSnapshot, ...]:
    """Return at most MAX_SNAPSHOTS, chosen so that frequent backups hide neither earlier days nor manual backups."""
    own = [item for item in snapshots if item.owner == owner]
    share = MAX_SNAPSHOTS // 4
    manual = [item for item in own if item.is_manual]
    chosen = {*own[-share:], *manual[-share:], *_first_of_periods(own, "daily", share)}
    others = [item for item in reversed(snapshots) if item not in chosen]
    chosen.update(others[: MAX_SNAPSHOTS - len(chosen)])
    return tuple(item for item in snapshots if item in chosen)


def _last_of_periods(snapshots: Snapshots, period: str, count: int) -> list[BackupSnapshot]:
    """Return the last snapshots of the newest periods. Like restic 0.17, add the oldest one if periods are missing."""
    kept = [group[-1] for group in _by_period(snapshots, period)[-count:]]
    if len(kept) < count:
        kept.extend(snapshots[:1])
    return kept


def _first_of_periods(snapshots: Snapshots, period: str, count: int) -> list[BackupSnapshot]:
    return [group[0] for group in _by_period(snapshots, period)[-count:]]


def _by_period(snapshots: Snapshots, period: str) -> list[list[BackupSnapshot]]:
    if period == "last":
        return [[item] for item in snapshots]
    groups: dict[str, list[BackupSnapshot]] = {}
    for item in snapshots:
        moment = datetime.fromtimestamp(item.at // SECOND, UTC)
        groups.setdefault(moment.strftime(_PERIOD_FORMATS[period]), []).append(item)
    return list(groups.values())
