"""Finds tasks that have failed, and decides whether their replacements have recovered."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from core.clock import SECOND
from core.model import Service, Task, TaskState
from core.words import pluralize
from manager.diagnosis.placement import is_on_down_node
from manager.diagnosis.remedies import describe, failed_at, has_failed, is_fault_of_the_host, remedy
from manager.finding import Code, Finding, Severity, whole_seconds
from manager.orchestrator.restart import is_filled
from manager.orchestrator.retries import backoff_end
from manager.rules.conditions import RUNS, condition_of
from manager.rules.tasks import (
    counts_as_running,
    ended_by_itself,
    in_order,
    is_dirty,
    is_live,
    is_wanted,
    iteration_of,
    may_have,
    run_time,
)
from manager.scheduler.failures import FAILURE_WINDOW
from manager.state.store import View

_EARLY = 30 * SECOND
"""A single failure casts doubt on the next task only if the failed task ran for less than this time."""
_MARGIN = 3 * SECOND
_LONGEST_DOUBT = 120 * SECOND
"""A task that has run for this time counts as running, even if earlier tasks failed later than this."""


class _Failed(NamedTuple):
    """The failures in one slot."""

    number: int
    since: int
    known: Sequence[Task]
    """The failed tasks whose status is still stored, oldest first."""
    newest: Task
    """The slot's newest task."""


def failures(view: View, service: Service, now: int) -> Iterator[Finding]:
    """Yield one finding for all failed tasks of the present spec, also for those that were deleted since."""
    slots = [found for tasks in _slots(view, service) if (found := _failed_in(tasks, now)) is not None]
    judged = [(_severity(view, slot, now), slot) for slot in slots]
    judged = [
        (severity, slot)
        for severity, slot in judged
        if severity is not Severity.NOTE or now - failed_at(slot.known[-1]) < FAILURE_WINDOW
    ]
    if not judged:
        return
    severity, worst = min(judged, key=lambda item: (item[0], -failed_at(item[1].known[-1])))
    last = worst.known[-1]
    known = [task for _, slot in judged for task in slot.known]
    number, since = sum(slot.number for _, slot in judged), min(slot.since for _, slot in judged)
    message = describe([*known, last], now, number, since)
    if severity is Severity.NOTE:
        yield Finding(Code.FAILURES, severity, message)
        return
    if condition_of(view, worst.newest) in RUNS:
        message += f"; the new task has run for {whole_seconds(now - worst.newest.meta.updated_at)}"
        message += f", and the last one ended after {whole_seconds(ran)}" if (ran := run_time(last.status)) else ""
    message += next_try(view, worst.newest, now)
    is_undecided = severity is Severity.ERROR and is_wanted(worst.newest)
    words, command = remedy(view, last)
    yield Finding(Code.FAILURES, severity, message, words, last, is_undecided, command=command)


def next_try(view: View, task: Task, now: int) -> str:
    """Return the end of a message that says for how long a failed task backs off; empty if it does not."""
    service = view.service(task.service_id)
    if service is None or not is_wanted(task):
        return ""
    wait = backoff_end(view, service, task, now) - now
    if wait <= 0:
        return ""
    cause = "lack of memory" if task.status.evicted_memory else "rejections"
    return f"; after repeated {cause}, the next try waits for {whole_seconds(wait)}, or for an update of the service"


def not_restarted(view: View, service: Service, now: int) -> Iterator[Finding]:
    """Yield findings about ended tasks that the restart policy does not restart."""
    ended = [
        tasks[-1]
        for tasks in _slots(view, service)
        if not is_wanted(tasks[-1]) and ended_by_itself(tasks[-1]) and is_filled(view, service, tasks, now)
    ]
    failed, name = sum(task.status.state is not TaskState.COMPLETE for task in ended), service.spec.name
    again = f"pyswarm service update --force {name}"
    if service.spec.mode.is_job:
        if failed and service.cron is None:  # `of_cron_job` reports the whole run
            message = f"the job has failed: its restart policy does not retry {failed} {pluralize(failed, 'task')}"
            yield Finding(Code.NOT_RESTARTED, Severity.ERROR, message, "to run the job again", command=again)
    elif ended and not failed and service.release is not None and service.release.is_one_shot:
        yield Finding(Code.NOT_RESTARTED, Severity.NOTE, f"{name} has completed in release {service.release.number}")
    elif ended:
        yield Finding(
            Code.NOT_RESTARTED,
            Severity.ERROR if any(map(has_failed, ended)) else Severity.NOTE,
            f"{len(ended)} {pluralize(len(ended), 'task')} ended and will not be restarted, because of the restart "
            "policy",
            "to start new ones",
            command=again,
        )


def _slots(view: View, service: Service) -> Iterator[list[Task]]:
    """Yield the tasks with the present spec of each slot that should have a task, oldest first."""
    iteration = iteration_of(service)
    for slot, tasks in view.slots(service.id).items():
        current = [
            task
            for task in tasks
            if task.desired_state < TaskState.REMOVE
            and task.job_iteration == iteration
            and not is_dirty(view, task, service)
        ]
        if current and (
            isinstance(slot, int) or any(map(is_wanted, current)) or may_have(view, view.node(slot), service)
        ):
            yield in_order(current) if len(current) > 1 else current


def _failed_in(tasks: Sequence[Task], now: int) -> _Failed | None:
    newest = tasks[-1]
    own = [newest] if has_failed(newest) else []
    if (streak := newest.failures) is not None:
        stored = [task for task in tasks[:-1] if task.status == streak.last]
        last = stored or [replace(newest, id="", node_id=streak.node_id, status=streak.last)]
        return _Failed(streak.count + len(own), streak.since, [*last, *own], newest)
    # A task has no streak if its predecessor was stopped, as by a drain.
    recent = [task for task in tasks[:-1] if has_failed(task) and now - failed_at(task) < FAILURE_WINDOW]
    known = [*recent, *own]
    return _Failed(len(known), failed_at(known[0]), known, newest) if known else None


def _severity(view: View, slot: _Failed, now: int) -> Severity:
    """Return ERROR or WARNING until the slot's new task has run clearly longer than the failed one."""
    newest, last = slot.newest, slot.known[-1]
    if has_failed(newest):
        return Severity.ERROR
    if not is_live(newest) or is_fault_of_the_host(last) or is_on_down_node(view, newest):
        return Severity.NOTE
    if not counts_as_running(view, newest):
        return Severity.ERROR
    age, before = now - newest.meta.updated_at, run_time(last.status)
    if age >= before * 3 // 2 + _MARGIN or (slot.number == 1 and before >= _EARLY):
        return Severity.NOTE
    return Severity.ERROR if age < _LONGEST_DOUBT else Severity.WARNING
