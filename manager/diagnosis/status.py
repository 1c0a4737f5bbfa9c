"""Computes the status of a service: its counts, the phase of its rollout, and the cause of a problem."""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple

from core.clock import SECOND
from core.limits import MAX_FAILURES
from core.model import Service, ServiceMode, Task, TaskState, UpdateState
from manager.diagnosis.counts import TaskCounts, count_tasks
from manager.diagnosis.moves import stuck_successors
from manager.diagnosis.remedies import has_failed, has_succeeded, reason_of, was_stopped_by_engine
from manager.diagnosis.service import has_recovered, of_service
from manager.diagnosis.sidecars import in_run_of_main
from manager.finding import ADVISORIES, Finding
from manager.orchestrator.restart import is_filled
from manager.orchestrator.update_status import failure_message, state_of
from manager.rules.canary_steps import awaited
from manager.rules.conditions import RUNS, condition_of
from manager.rules.members import quorum_of
from manager.rules.nodes import must_leave
from manager.rules.sidecars import main_of
from manager.rules.stopped import is_stopped
from manager.rules.tasks import (
    ended_by_itself,
    in_order,
    is_dead,
    is_dirty,
    is_live,
    is_wanted,
    iteration_of,
    may_have,
    newest,
    replicas_of,
)
from manager.rules.update_order import goes_on_without
from manager.rules.waits import may_still_run, runs_to_its_end
from manager.state.store import View

_EXITED_WITH_0 = "the command exited with 0; to run it as a job, use --mode replicated-job"
_SHORTEST_REJECTION = 30 * SECOND
"""Rejections within a shorter time (ns) can have a brief cause, such as a restart of the registry."""


class Phase(StrEnum):
    """Clients get these values, so they never change. The docstrings of the members become their reference."""

    STARTING = "starting"
    """Not all tasks run yet, or not all tasks of a job have completed."""
    RUNNING = "running"
    """The desired number of tasks runs with the present spec."""
    COMPLETE = "complete"
    """All tasks have ended with exit code 0, and are not restarted."""
    FAILED = "failed"
    """Tasks have failed, and the restart policy does not replace them."""
    SCHEDULED = "scheduled"
    """A cron job is between its runs."""
    UPDATING = "updating"
    """A rolling update replaces the tasks."""
    CANARY = "canary"
    """New tasks run beside the old ones, and get a share of the requests."""
    PAUSED = "paused"
    """An update has failed and is paused."""
    ROLLING_BACK = "rolling-back"
    """A rollback replaces the tasks."""
    ROLLBACK_PAUSED = "rollback-paused"
    """A rollback has failed and is paused. This ends once all tasks have run with its spec for 30 s."""
    STOPPING = "stopping"
    """`pyswarm stop` has stopped the service, but some of its tasks have not ended yet."""
    STOPPED = "stopped"
    """The service gets no tasks until `pyswarm start` or a deployment."""


_OF_UPDATES = {
    UpdateState.UPDATING: Phase.UPDATING,
    UpdateState.PAUSED: Phase.PAUSED,
    UpdateState.ROLLBACK_STARTED: Phase.ROLLING_BACK,
    UpdateState.ROLLBACK_PAUSED: Phase.ROLLBACK_PAUSED,
}


class Slot(NamedTuple):
    """The tasks with the present spec in one slot. In a global service, each node is a slot."""

    task: Task
    """The slot's current task."""
    is_done: bool
    """Whether the task runs, or has ended with exit code 0 and is not restarted. In a job, only the latter counts."""
    error: str
    """Why the task waits, or why the last task has ended; empty if the slot is done."""
    is_abandoned: bool
    """Whether the task has failed and is not replaced."""
    failures: int
    """The number of successive tasks that have failed; 0 if the slot is done."""
    is_rejected: bool
    """Whether nodes have rejected all of these that are still stored."""


@dataclass(frozen=True, slots=True)
class ServiceStatus:
    phase: Phase
    counts: TaskCounts
    """These include tasks with an earlier spec. Unlike in `service ls`, completed tasks are no longer desired."""
    done: int
    """The number of slots that are done."""
    total: int
    """The number of slots that must be done."""
    slots: Sequence[Slot]
    findings: Sequence[Finding]
    """The result of `of_service`. It has nothing about routes and autoscaling."""
    update_failure: str = ""
    """Why the last update was paused or automatically rolled back."""
    awaits: str = ""
    """What a canary waits for, besides the end of its interval."""
    rejections: int = 0
    """The number of rejected tasks, if every eligible node has rejected tasks for some time; otherwise 0."""

    @property
    def cause(self) -> Finding | None:
        """The most severe problem of the present tasks."""
        return next((item for item in self.findings if item.is_problem and item.code not in ADVISORIES), None)


def status_of(view: View, service: Service, now: int) -> ServiceStatus:
    if is_stopped(view, service):
        has_tasks = any(is_live(task) or may_still_run(view, task) for task in view.tasks_of_service(service.id))
        phase = Phase.STOPPING if has_tasks else Phase.STOPPED
        return ServiceStatus(phase, count_tasks(view, service), 0, 0, (), of_service(view, service, now))
    slots = _slots(view, in_run_of_main(view, service), now)
    done, total = sum(slot.is_done for slot in slots), _total(main_of(view, service) or service, slots)
    if done < total and quorum_of(service):
        total = max(done, quorum_of(service), total - skipped_slots(view, service, is_rollback=False))
    counts = count_tasks(view, service)
    if service.spec.mode.is_job or (slots and done == total and all(is_dead(slot.task) for slot in slots)):
        counts = counts._replace(desired=max(0, min(counts.desired, total - done)))
    return ServiceStatus(
        _phase(view, service, slots, done, total, now),
        counts,
        done,
        total,
        slots,
        of_service(view, service, now),
        failure_message(service),
        awaited(service, now),
        _rejections_by_all(view, service, slots, now),
    )


def skipped_slots(view: View, service: Service, is_rollback: bool) -> int:
    """Count the slots that wait for the node with their data, and without which a change can end."""
    filled = (slot for slot, tasks in view.slots(service.id).items() if any(map(is_wanted, tasks)))
    return sum(goes_on_without(view, service, slot, is_rollback) for slot in filled)


def _total(service: Service, slots: Sequence[Slot]) -> int:
    if service.spec.mode is ServiceMode.REPLICATED:
        return replicas_of(service)
    return service.spec.completions if service.spec.mode is ServiceMode.REPLICATED_JOB else len(slots)


def _phase(view: View, service: Service, slots: Sequence[Slot], done: int, total: int, now: int) -> Phase:
    if service.trial is not None and not service.trial.is_switch:
        return Phase.CANARY
    # An update says more than the tasks do, except for a paused rollback that has nothing left to do.
    if (phase := _OF_UPDATES.get(state_of(service))) and not has_recovered(view, service, now):
        return phase
    if service.cron is not None and not service.cron.is_running:
        return Phase.SCHEDULED
    mode, has_ended = service.spec.mode, all(is_dead(slot.task) for slot in slots)
    # A slot gets no further task. A job fails only when its other tasks have ended too.
    if done < total and any(slot.is_abandoned for slot in slots) and (has_ended or not mode.is_job):
        return Phase.FAILED
    # A global service without slots has not been given its tasks yet.
    if done != total or not (slots or mode in (ServiceMode.REPLICATED, ServiceMode.REPLICATED_JOB)):
        return Phase.STARTING
    return Phase.COMPLETE if has_ended and (slots or mode.is_job) else Phase.RUNNING


def _slots(view: View, service: Service, now: int) -> list[Slot]:
    """Return the slots in their order. Tasks on nodes that are down or drained count only if they have completed."""
    iteration, mode, found = iteration_of(service), service.spec.mode, []
    for key, stored in sorted(view.slots(service.id).items(), key=lambda item: (isinstance(item[0], str), item[0])):
        tasks = [
            task
            for task in stored
            if task.desired_state < TaskState.REMOVE
            and task.status.state <= TaskState.REJECTED
            and task.job_iteration == iteration
            and (mode.is_job or not is_dirty(view, task, service))
            and (has_succeeded(task) or _has_usable_node(view, task))
        ]
        if not tasks:
            continue
        slot = _slot(view, service, in_order(tasks) if len(tasks) > 1 else tasks, stored, now)
        # A node on which the managers have stopped a global service, for example for a constraint, is no slot.
        if isinstance(key, int) or is_wanted(slot.task) or ended_by_itself(slot.task):
            found.append(slot)
    return found


def _has_usable_node(view: View, task: Task) -> bool:
    """Return whether the task has no node yet, or may go on where it is. A job finishes on a drained node."""
    if not task.node_id or not must_leave(view.node(task.node_id)):
        return True
    return condition_of(view, task) in RUNS and runs_to_its_end(view, task)


def _slot(view: View, service: Service, tasks: Sequence[Task], stored: Sequence[Task], now: int) -> Slot:
    """`tasks` are those of the slot's `stored` tasks that count, from the oldest to the newest."""
    task = _current(view, service, tasks)
    is_up = task.status.state is TaskState.RUNNING and is_wanted(task) and not service.spec.mode.is_job
    if task.status.err and quorum_of(service):
        is_up = False  # an unhealthy member keeps running
    # After a return to an earlier spec, a task that had this spec long ago does not decide the result.
    is_final = is_dead(task) and (service.spec.mode.is_job or newest(stored) is task)
    if is_up or (is_final and has_succeeded(task)):
        return Slot(task, True, "", False, 0, False)
    # After a rollback, the slot also has tasks from before the update. Only the last one that ended counts.
    ended = [other for other in tasks if is_dead(other)]
    error = task.status.err or (_why_ended(ended[-1]) if ended and task.status.state is not TaskState.RUNNING else "")
    is_abandoned = is_final and ended_by_itself(task) and not is_wanted(task) and is_filled(view, service, tasks, now)
    is_rejected = bool(ended) and all(other.status.state is TaskState.REJECTED for other in ended)
    failures = (task.failures.count if task.failures else 0) + has_failed(task)
    return Slot(task, False, error, is_abandoned, failures, is_rejected)


def _current(view: View, service: Service, tasks: Sequence[Task]) -> Task:
    """Return the newest live task, or its predecessor as long as that runs in its place."""
    live = [task for task in tasks if is_live(task)]
    for old in live[:-1]:
        if live[-1].replaces == old.id or stuck_successors(view, service, old):
            return old
    return (live or tasks)[-1]


def _why_ended(task: Task) -> str:
    """Return an empty string if a manager has stopped the task."""
    if was_stopped_by_engine(task):
        return reason_of(task)
    return task.status.err or (_EXITED_WITH_0 if task.status.state is TaskState.COMPLETE else "")


def _rejections_by_all(view: View, service: Service, slots: Sequence[Slot], now: int) -> int:
    """The scheduler returns to a node that has rejected a task only if no other node is left.

    A streak counts only its last rejections in a row. After other failures, MAX_FAILURES make the leader leave a node.
    """
    tasks = [slot.task for slot in slots if slot.is_rejected]
    streaks = [task.failures for task in tasks if task.failures]
    if max((_rejection_time(task, now) for task in tasks), default=0) < _SHORTEST_REJECTION:
        return 0
    count = sum(item.count for item in streaks)
    is_global = service.spec.mode in (ServiceMode.GLOBAL, ServiceMode.GLOBAL_JOB)
    nodes = len(streaks) if is_global else sum(may_have(view, node, service) for node in view.nodes())
    have_all_tried = sum(item.rejections for item in streaks) > nodes or count > MAX_FAILURES * nodes
    return count if have_all_tried else 0


def _rejection_time(task: Task, now: int) -> int:
    """Return the time (ns) between the first and the last rejection in the task's slot."""
    if task.failures is None:
        return 0
    last = task.status if is_dead(task) else task.failures.last
    return min(last.timestamp, now) - task.failures.since
