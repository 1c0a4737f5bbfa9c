"""Starts the runs of cron jobs at their times, and ends runs at their timeout.

One write raises a job's iteration and moves its next time past the run's time. A deposed leader cannot commit this
write, so no time runs twice.
"""

from collections.abc import Callable, Sequence
from itertools import islice, takewhile

from core.clock import SECOND
from core.model import CronResult, DroppedTimes, NodeState, Service
from core.settings.cron import MAX_COUNTED, Cron, Overlap
from core.settings.service import settings_of
from core.units import format_duration
from manager.rules.waits import may_still_run
from manager.state.store import Event, Transaction, View
from manager.state.worklist import Timers, Worklist
from manager.workloads.cron_runs import status_of, with_new_run, with_result, with_status

MAX_CHECKS = 50
"""The maximum number of jobs that one step checks."""
REPORT_TIME = 2 * SECOND
"""The time (ns) in which a node that has just connected reports the ends of its tasks."""
_RECHECK = SECOND // 2


class CronScheduler:
    """Implements `Controller`. `is_suspect` returns whether a node's connection is broken."""

    def __init__(self, is_suspect: Callable[[str], bool]) -> None:
        self._is_suspect = is_suspect
        self._jobs: Worklist[str] = Worklist()
        self._timers: Timers[str] = Timers()
        self._unreported_at: dict[str, int] = {}
        """For each job, when the end of its run could last have been unreported."""

    def start(self, tx: Transaction, now: int) -> int | None:
        self._unreported_at = {service.id: now for service in tx.services() if service.cron is not None}
        self._jobs.extend(self._unreported_at)
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for _, item, old in events:
            if isinstance(item, Service) and (item.cron is not None or (isinstance(old, Service) and old.cron)):
                self._jobs.add(item.id)
        self._jobs.extend(self._timers.take_due(now))
        for _ in range(min(len(self._jobs), MAX_CHECKS)):
            if tx.is_full:
                break
            self._process(tx, self._jobs.pop(), now)
        if self._jobs:
            return now
        return self._timers.next

    def _process(self, tx: Transaction, job_id: str, now: int) -> None:
        job = tx.service(job_id)
        if job is None or job.cron is None or (cron := settings_of(job.spec).cron) is None:
            self._timers.clear(job_id)
            self._unreported_at.pop(job_id, None)
            return
        time = _next_change(job, cron)
        if time is not None and time <= now:
            if job.cron.is_running and self._may_have_ended(tx, job, now):
                time = now + _RECHECK
            else:
                job = advanced(job, cron, now)
                tx.update(job)
                time = _next_change(job, cron)
        if time is None:
            self._timers.clear(job_id)
        else:
            self._timers.set(job_id, time)

    def _may_have_ended(self, view: View, job: Service, now: int) -> bool:
        """Return whether the run may have ended without a report, as after an election or a lost connection.

        Such a run must not time out, be replaced, or make the job skip a time.
        """
        for task in view.tasks_of_service(job.id):
            node = view.node(task.node_id) if may_still_run(view, task) else None
            if node is not None and (node.status.state is not NodeState.READY or self._is_suspect(node.id)):
                self._unreported_at[job.id] = now
                return True
        return 0 <= now - self._unreported_at.get(job.id, now - REPORT_TIME) < REPORT_TIME


def advanced(job: Service, cron: Cron, now: int) -> Service:
    """Return the job after its timeout and its scheduled times up to `now`. Only the latest of these times may run."""
    if cron.timeout is not None and (end := _end_of_run(job, cron)) is not None and end <= now:
        message = f"it did not end within its timeout of {format_duration(cron.timeout)}"
        job = with_result(job, CronResult.TIMED_OUT, message, now)
    status = status_of(job)
    if not 0 < status.next_at <= now:
        return job
    due = cron.schedule.latest(status.next_at, now)
    job = with_status(job, next_at=cron.schedule.next_after(due))
    if now - due > cron.deadline:
        reason = f"the cluster could not start a run within the deadline of {format_duration(cron.deadline)}"
        return with_status(job, missed=_missed(cron, status.next_at, due, reason))
    if due > status.next_at:
        last = cron.schedule.latest(status.next_at, due - 1)
        reason = "the cluster could not start a run before the next scheduled time"
        job = with_status(job, missed=_missed(cron, status.next_at, last, reason))
    if status.is_running:
        job = with_status(job, overlaps=status.overlaps + 1)
        if cron.overlap is Overlap.SKIP:
            return with_status(job, skipped=DroppedTimes(due, due, 1, "the previous run had not ended"))
    return with_new_run(job, due, now)


def _missed(cron: Cron, first: int, last: int, reason: str) -> DroppedTimes:
    later = takewhile(lambda time: time <= last, cron.schedule.times_after(first))
    return DroppedTimes(first, last, 1 + len(list(islice(later, MAX_COUNTED - 1))), reason)


def _end_of_run(job: Service, cron: Cron) -> int | None:
    """Return when the current run times out."""
    status = status_of(job)
    if cron.timeout is None or status.run is None or not status.is_running:
        return None
    return status.run.started_at + cron.timeout


def _next_change(job: Service, cron: Cron) -> int | None:
    return min(filter(None, (status_of(job).next_at, _end_of_run(job, cron))), default=None)
