"""Decides whether and when an ended task is replaced.

The replacement is created at once, so its image is pulled during the restart delay.
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import pairwise

from core.clock import SECOND
from core.ids import IdSource
from core.model import NodeState, RestartCondition, RestartPolicy, Service, Task, TaskState
from core.settings.defaults import grace_period
from core.settings.stops import StopReason
from core.timing import RESTART_DELAY
from manager.orchestrator.retries import backoff_end, is_excused
from manager.rules.clients import drain_timeout_of
from manager.rules.nodes import is_lost
from manager.rules.stopped import ended_with_service
from manager.rules.tasks import (
    ended_by_itself,
    holds_slot,
    in_order,
    is_dead,
    is_dirty,
    is_interrupted_server,
    is_wanted,
    neighbours,
    newest,
    service_for,
    successor,
)
from manager.rules.waits import is_migration, may_still_run, runs_to_its_end
from manager.state.store import PENDING, Transaction, View
from manager.stops.gate import stop
from manager.stops.guards import Wait

STOP_MARGIN = 10 * SECOND
"""If an earlier task in the slot does not stop, the new task starts this long (ns) after the end of the earlier task's
grace period."""


def policy_of(service: Service) -> RestartPolicy:
    """A completed task of a job never runs again. So for jobs, `any` means `on-failure`.

    A cron job has no restarts by default, because endless restarts would block its next runs.
    """
    if service.cron is not None and service.spec.task.restart is None:
        return RestartPolicy(condition=RestartCondition.NONE)
    policy = service.spec.task.restart or RestartPolicy()
    if service.spec.mode.is_job and policy.condition is RestartCondition.ANY:
        return replace(policy, condition=RestartCondition.ON_FAILURE)
    return policy


def delay_of(service: Service) -> int:
    """Return the restart delay (ns)."""
    delay = policy_of(service).delay
    return RESTART_DELAY if delay is None else delay


def may_replace(view: View, service: Service, task: Task, now: int) -> bool:
    """Return whether the policy allows a new task after `task`.

    The maximum number of restarts applies to each slot and spec version.
    """
    if task.is_excused or ended_with_service(task):  # the program has not caused its end
        return True
    policy = policy_of(service)
    if policy.condition is RestartCondition.NONE:
        return False
    if not ended_by_itself(task) or is_interrupted_server(task):  # its exit code says nothing, and it was no attempt
        return True
    if policy.condition is RestartCondition.ON_FAILURE and task.status.state is TaskState.COMPLETE:
        return False
    if not policy.max_attempts:
        return True
    attempts = [time for ended, time in _restarts(view, task, now) if not is_interrupted_server(ended)]
    if policy.window:
        attempts = [time for time in attempts if time > now - policy.window]
    return len(attempts) < policy.max_attempts


def restart(tx: Transaction, service: Service, task: Task, ids: IdSource, now: int) -> int | None:
    """Set the desired state of an ended task to SHUTDOWN, and replace the task if the policy allows.

    A task can fail before its own restart delay is over, for example while its image is pulled. Then, and during the
    backoff of a failed task, change nothing, and return the time (ns) at which to call this function again. Otherwise
    return None.
    """
    service = service_for(service, task)
    time = backoff_end(tx, service, task, now)
    if task.desired_state < TaskState.RUNNING and not is_dirty(tx, task, service):
        time = max(time, delay_end(tx, service, task, now))
    if time > now:
        return time
    if is_excused(tx, service, task):
        task = tx.change(task, is_excused=True)
    replace_task(tx, service, task, StopReason.ENDED, ids, now)
    return None


def replace_task(
    tx: Transaction, service: Service, task: Task, reason: StopReason, ids: IdSource, now: int
) -> Wait | None:
    """Stop `task`, and replace it if the policy allows and the slot has no other live task.

    The policy does not apply to a task with an outdated spec. A migration whose end is unknown is not repeated.
    If the task has to stay, change nothing, and return what its stop waits for.
    """
    if wait := stop(tx, task, reason, now):
        return wait
    if _is_unfinished_migration(tx, service, task) and (stored := tx.service(service.id)) is not None:
        service = tx.change(stored, halted=True)
    service = service_for(service, task)
    allowed = gets_tasks(service) and (is_dirty(tx, task, service) or may_replace(tx, service, task, now))
    if allowed and not task.is_standby and not any(map(holds_slot, neighbours(tx, task))):
        tx.create(successor(service, task, ids, now))
    return None


def _is_unfinished_migration(view: View, service: Service, task: Task) -> bool:
    """Return whether the task is a migration that has lost its node, so that its end is unknown."""
    has_result = is_dead(task) and task.status.state is not TaskState.ORPHANED
    if has_result or not is_lost(view.node(task.node_id)) or is_dirty(view, task, service):
        return False
    return runs_to_its_end(view, task) and is_migration(view, service)


def gets_tasks(service: Service) -> bool:
    return not (service.halted or service.is_stopped)


def is_filled(view: View, service: Service, tasks: Sequence[Task], now: int) -> bool:
    if not gets_tasks(service) or any(is_wanted(task) for task in tasks):
        return True
    last = newest(task for task in tasks if task.desired_state < TaskState.REMOVE)
    return last is not None and not is_dirty(view, last, service) and not may_replace(view, service, last, now)


def start_time(view: View, service: Service, task: Task, now: int) -> int:
    """Return the time (ns) until which `task` must wait for its restart delay and for earlier tasks in its slot.

    If an earlier task does not stop, the wait ends STOP_MARGIN after its grace period.
    """
    waits = [delay_end(view, service_for(service, task), task, now)]
    created = task.meta.created_at or now
    for other in neighbours(view, task):
        if other.id != task.id and not is_wanted(other) and may_still_run(view, other):
            waits.append(max(created, _stop_begins_at(view, other, now)) + stop_limit(other))
    return max(waits)


def _stop_begins_at(view: View, task: Task, now: int) -> int:
    """Return when (ns) the task's node has learnt that the task must stop. A node that is down has yet to learn it."""
    node = view.node(task.node_id)
    if node is None or node.status.state is NodeState.DOWN or task.meta.version == PENDING:
        return now
    # `updated_at` is the time of the request to stop, or of a later change of the task's state.
    return max((task.meta.updated_at, *node.returned_at))


def delay_end(view: View, service: Service, task: Task, now: int) -> int:
    """Return the end of the task's restart delay (ns), or 0 if the task has none."""
    return max((time + delay_of(service) for _, time in _restarts(view, task, now)), default=0)


def _restarts(view: View, task: Task, now: int) -> list[tuple[Task, int]]:
    """Return the ended task and the time (ns) of each restart in the slot of `task`, with its spec version.

    A new task for a changed spec or for a new run of a job is no restart, nor is one that a deployment starts after a
    crash. A sidecar's restarts count in each group.
    """
    tasks = in_order(other for other in neighbours(view, task) if other.main == task.main)
    return [
        (before, after.meta.created_at or now)
        for before, after in pairwise(tasks)
        if after.spec_version == task.spec_version
        and ended_by_itself(before)
        and before.spec == after.spec
        and not (before.is_excused and before.spec_version != after.spec_version)
        and before.job_iteration == after.job_iteration
    ]


def stop_limit(task: Task) -> int:
    """Return how long (ns) to wait for the task to stop. Its `pre_stop` hooks have a grace period of their own."""
    container = task.spec.container
    periods = 2 if container.run_options and container.run_options.pre_stop else 1
    return grace_period(container) * periods + STOP_MARGIN


def stop_deadline(view: View, task: Task) -> int:
    """Return when (ns) a stopped task has had all the time for its open requests and its stop."""
    return task.meta.updated_at + drain_timeout_of(view, task) + stop_limit(task)


def is_stopping(view: View, task: Task, now: int) -> bool:
    """Return whether the task may still run. Give up on a task that has had all the time for its stop."""
    if not may_still_run(view, task):
        return False
    if task.meta.version == PENDING or is_wanted(task):
        return True
    return now < stop_deadline(view, task)
