"""Keeps the cluster's time equal to the leader's system clock, without a change of any wait.

The cluster's time is the leader's steady clock plus `ClusterTime.offset`. When the system's clock differs from it, one
log entry adds the difference to the offset, and the store moves its times by as much (`manager.state.store.times`).
"""

from dataclasses import replace
from itertools import chain
from math import inf

from core.clock import SECOND, SETTLING_TIME
from core.model import ClusterTime
from manager.rules.cluster_time import cluster_time, time_of_cluster
from manager.state.store import Transaction, View
from manager.state.store.kinds import KINDS
from manager.state.store.times import Step, moved
from manager.storage.schedules import realign_backups
from manager.workloads.cron_runs import realign_jobs

SMALLEST_STEP = SECOND
SMALLEST_REPEATED_STEP = 30 * SECOND
PAUSE = 600 * SECOND
"""For so long after a step, only larger ones are followed. Two time services can step a clock back and forth all day,
and the controllers would never end a release's watch."""


class Timekeeper:
    """Decides about the cluster's time in one term. `steady` and `wall` are the leader's two clocks."""

    def __init__(self) -> None:
        self._found = self._wanted = ClusterTime()
        """What the store had when the term began, and what it must have instead after a cold start."""
        self._paused_until = -inf

    def take_over(self, view: View, steady: int | None, wall: int) -> int:
        """Return the time for the new leader's steady clock.

        `steady` is the time of the previous leader's, or None at a cold start: if this manager has heard no leader.
        """
        self._found = self._wanted = time_of_cluster(view)
        if steady is not None:
            return steady
        now = wall
        if last := _last_time(view):
            self._wanted, now = _cold_start(self._found, last, wall)
        return now - self._found.offset

    def is_due(self, view: View, steady: int, wall: int) -> bool:
        """Return whether `record` must be called before the controllers run."""
        if view.cluster is None:
            return False
        return self._present(view) != time_of_cluster(view) or self._step_size(view, steady, wall) != 0

    def record(self, tx: Transaction, steady: int, wall: int) -> None:
        """Store a cold start, and a step of the system's clock. The log entry must have no other changes."""
        assert tx.cluster is not None
        size = self._step_size(tx, steady, wall)
        time = _after_step(self._present(tx), cluster_time(tx, steady), size)
        step = Step.to(time, size)
        tx.update(replace(moved(tx.cluster, step), time=time))
        if size:
            self._paused_until = steady + PAUSE
            realign_jobs(tx, step, wall)
            realign_backups(tx, step)

    def _step_size(self, view: View, steady: int, wall: int) -> int:
        difference = wall - cluster_time(view, steady)
        smallest = SMALLEST_REPEATED_STEP if steady < self._paused_until else SMALLEST_STEP
        return difference if abs(difference) >= smallest else 0

    def _present(self, view: View) -> ClusterTime:
        stored = time_of_cluster(view)
        return self._wanted if stored == self._found else stored


def _cold_start(time: ClusterTime, last: int, wall: int) -> tuple[ClusterTime, int]:
    """Return the record of a cold start, and the time at which to continue. If that is not `wall`, a step follows."""
    now = max(wall, last)  # time does not run backwards
    downtime = now - last
    in_doubt = time.downtime if last < time.trusted_at else 0
    resumed_at = time.resumed_at or last + 1
    if 0 < -in_doubt <= downtime:  # the clock was set back, and has been corrected while the managers were off
        now, downtime = last, in_doubt
    elif abs(in_doubt) > downtime:
        downtime = in_doubt
    else:
        resumed_at = max(now, last + 1)
    return ClusterTime(time.offset, resumed_at, downtime, now + SETTLING_TIME), now


def _after_step(time: ClusterTime, now: int, size: int) -> ClusterTime:
    recent = time if now < time.trusted_at else ClusterTime()
    offset, downtime, trusted_at = time.offset + size, recent.downtime + size, now + size + SETTLING_TIME
    if recent.resumed_at:
        return ClusterTime(offset, recent.resumed_at + size, downtime, trusted_at)
    return ClusterTime(offset, downtime=min(0, downtime), trusted_at=trusted_at)


def _last_time(view: View) -> int:
    """Return the time of the last entry that has left one in the store; 0 for an empty store."""
    items = chain.from_iterable(map(view.all, KINDS.values()))
    last = max((item.meta for item in items), key=lambda meta: meta.version, default=None)
    return max(last.updated_at, time_of_cluster(view).resumed_at) if last is not None else 0
