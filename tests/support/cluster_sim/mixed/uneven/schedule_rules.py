"""While the leader's clock is right, cron jobs run at their times. No time runs twice, and no runs come in a burst."""

from collections import defaultdict
from collections.abc import Iterator
from functools import partial
from typing import NamedTuple

from core.clock import SECOND
from core.model import Service
from manager.state.store import Commit
from tests.support.cluster_sim.mixed.specs import MINUTE
from tests.support.cluster_sim.mixed.uneven.chores import DAILY, FREQUENT, PERIOD, Chores
from tests.support.cluster_sim.mixed.uneven.faults import UnevenFaults
from tests.support.cluster_sim.mixed.uneven.world import UnevenWorld

_NOTICE = MINUTE
"""Within this time, a leader has noticed that a clock was corrected."""
_TOLERANCE = 5 * SECOND
_BURST = 4
"""So many runs in a minute are a burst. Fewer can come from a step, the wrong clock's own time, and the correction."""


class _Run(NamedTuple):
    scheduled_at: int
    started_at: int
    """The true time."""
    had_right_clock: bool


class ScheduleRules:
    def __init__(self, world: UnevenWorld, chores: Chores, faults: UnevenFaults) -> None:
        self._world = world
        self._story = world.story
        self._chores = chores
        self._faults = faults
        self._runs: dict[str, list[_Run]] = defaultdict(list)
        self._leader_since = 0
        world.on_leader.append(self._note_leader)
        world.view.watch(self._read)
        self._plan_checks((world.now // MINUTE + 1) * MINUTE)

    def problems(self) -> Iterator[tuple[str, str]]:
        """Yield a rule and a detail until the frequent job has run at a right time since the faults."""
        is_due = (run.started_at > self._faults.over_at and _is_on_time(run) for run in self._runs[FREQUENT])
        if self._world.view.service_by_name(FREQUENT) and not any(is_due):
            yield "a cron job does not return to its times", FREQUENT

    def _note_leader(self) -> None:
        self._leader_since = self._world.now

    def _has_right_clock(self) -> bool:
        return not self._faults.had_wrong_clock(self._world.leader.id, self._world.now - _NOTICE)

    def _read(self, commit: Commit) -> None:
        for _, job, old in commit.events:
            if isinstance(old, Service) and job.spec.name in (FREQUENT, DAILY) and job.job_status != old.job_status:
                self._check_run(
                    job.spec.name, _Run(job.cron.run.scheduled_at, self._world.now, self._has_right_clock())
                )

    def _check_run(self, name: str, run: _Run) -> None:
        runs = self._runs[name]
        early = run.scheduled_at - run.started_at
        self._story.tell(f"{name} runs for a time that is {early // SECOND:+} s from now", name)
        if run.had_right_clock and early > _TOLERANCE:
            self._story.fail("a cron job runs before its time", f"{name}, by {early // SECOND} s", name)
        for earlier in (earlier for earlier in runs if earlier.scheduled_at == run.scheduled_at):
            # A frequent job follows the clock, also through times that the clock shows twice.
            if name == DAILY or (earlier.had_right_clock and run.had_right_clock):
                self._story.fail("a cron job runs twice for one time", name, name)
        runs.append(run)
        if len(runs) >= _BURST and run.started_at - runs[-_BURST].started_at < MINUTE:
            self._story.fail("a cron job runs in a burst", name, name)

    def _plan_checks(self, time: int) -> None:
        self._world.after(time + _TOLERANCE - self._world.now, partial(self._check_time, time))

    def _check_time(self, time: int) -> None:
        self._plan_checks(time + MINUTE)
        is_calm = self._world.leader and self._leader_since < time - _NOTICE and self._has_right_clock()
        if not is_calm or self._faults.had_silence(time - _NOTICE):
            return
        if time % PERIOD == 0:
            self._check_has_run(FREQUENT, time)
        if time == self._chores.daily_at:
            self._check_has_run(DAILY, time)

    def _check_has_run(self, name: str, time: int) -> None:
        view = self._world.view
        job = view.service_by_name(name)
        if job is None or self._chores.created_at >= time:
            return
        self._story.outcomes["required cron run"] += 1
        runs = [run for run in self._runs[name] if run.scheduled_at == time]
        # A time is skipped while the previous run lacks a node.
        has_waited = job.cron.skipped is not None and job.cron.skipped.last == time
        if not has_waited and not (runs if name == DAILY else any(map(_is_on_time, runs))):
            self._story.fail("a cron job misses its time", name, name)


def _is_on_time(run: _Run) -> bool:
    return abs(run.started_at - run.scheduled_at) <= _TOLERANCE
