"""Decides whether a task may stop, and stops it. No other code ends a task."""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from core.model import Availability, Node, NodeState, StatusCode, Task, TaskState, Volume
from core.settings.stops import StopReason
from manager.rules.bindings import claimants
from manager.rules.sidecars import main_task_of, tasks_beside
from manager.rules.tasks import (
    ended_by_itself,
    is_live,
    satisfies,
    service_for,
)
from manager.rules.teams import is_open_to
from manager.state.store import Transaction, View
from manager.stops import guards
from manager.stops.guards import Guard, Stop, Wait

GUARDS: Mapping[StopReason, tuple[Guard, ...]] = {
    StopReason.UPDATE: (guards.quorum_unless_repair, guards.successor, guards.last_task),
    StopReason.SWITCHED: (guards.other_version,),
    StopReason.UNDONE: (guards.other_version,),
    StopReason.REPLACED: (guards.successor,),
    StopReason.REBALANCE: (guards.outdated_node, guards.running_job, guards.successor, guards.last_task),
    # The control API refuses a drain or a label that a quorum forbids, unless the user forces it.
    StopReason.DRAIN: (
        guards.outdated_node,
        guards.running_job,
        guards.local_data,
        guards.successor,
        guards.parallelism,
    ),
    StopReason.CONSTRAINT: (
        guards.outdated_node,
        guards.running_job,
        guards.own_spec,
        guards.successor,
        guards.parallelism,
    ),
    StopReason.RESOURCES: (guards.running_job,),
    StopReason.ENCRYPTION: (guards.running_job,),
    StopReason.NODE_DOWN: (guards.grace_period, guards.local_data, guards.successor),
    StopReason.VOLUME_MOVE: (
        guards.outdated_node,
        guards.quorum,
        guards.running_job,
        guards.running_release,
        guards.node_for_restart,
    ),
    StopReason.VOLUME_RESTORE: (guards.outdated_node, guards.quorum, guards.running_job),
    StopReason.BACKUP: (
        guards.outdated_node,
        guards.quorum,
        guards.running_job,
        guards.running_release,
        guards.node_for_restart,
    ),
    # A user has asked for these stops.
    StopReason.SCALED_DOWN: (),
    StopReason.SERVICE_STOPPED: (),
    StopReason.TEAM: (),
    StopReason.RUN_ENDED: (),
    StopReason.RELEASE_ENDED: (),
    StopReason.REGROUPED: (),
    StopReason.SERVICE_REMOVED: (),
    # These tasks cannot go on, or another task has their place.
    StopReason.ENDED: (),
    StopReason.CANARY_ENDED: (),
    StopReason.NOT_NEEDED: (),
    StopReason.NODE_HANGS: (),
    StopReason.NODE_REMOVED: (),
    StopReason.VOLUME_CHANGED: (),
    StopReason.MAIN_STOPPED: (),
}
_REJECTIONS = {
    StopReason.CONSTRAINT: "assigned node no longer meets constraints",
    StopReason.TEAM: "assigned node no longer meets constraints",
    StopReason.RESOURCES: "assigned node no longer has the reserved resources",
    StopReason.ENCRYPTION: "assigned node can no longer encrypt networks",
    StopReason.NODE_HANGS: "assigned node has a disk or an engine that hangs",
}


def why_must_stay(view: View, task: Task, reason: StopReason, now: int = 0) -> Wait | None:
    """Return what the stop of the task waits for; None if it may stop. Without `now`, no time limit has passed."""
    service = view.service(task.service_id)
    if service is None or not is_live(task):
        return None
    request = Stop(view, service, task, reason, now)
    for guard in GUARDS[reason]:
        wait = guard(request)
        if wait is not None:
            return wait
    return None


def why_users_must_stay(view: View, volumes: Iterable[Volume], reason: StopReason) -> Wait | None:
    """Return what the stop of all tasks with these volumes waits for."""
    tasks = (main_task_of(view, task) for volume in volumes for task in claimants(view, volume) if is_live(task))
    return next(filter(None, (why_must_stay(view, task, reason) for task in tasks)), None)


def stop(tx: Transaction, task: Task, reason: StopReason, now: int = 0, *, removes: bool = False) -> Wait | None:
    """Stop the task, or return what this waits for. `removes` also deletes the task after its end."""
    current = tx.task(task.id)
    desired = TaskState.REMOVE if removes else TaskState.SHUTDOWN
    if current is None or current.desired_state >= desired:
        return None
    wait = why_must_stay(tx, current, reason, now)
    if wait is None:
        first_reason = current.stop_reason or (StopReason.ENDED if ended_by_itself(current) else reason)
        tx.change(current, desired_state=desired, stop_reason=str(first_reason))
    return wait


def reject(tx: Transaction, task: Task, reason: StopReason, now: int) -> Wait | None:
    """Reject a live task, as Swarm does on a node that has become unsuitable, or return what this waits for."""
    wait = why_must_stay(tx, task, reason, now)
    if wait is None:
        message = _REJECTIONS[reason]
        status = replace(
            task.status,
            timestamp=now,
            state=TaskState.REJECTED,
            message=message,
            err=message,
            code=StatusCode.REJECTED_BY_MANAGER,
        )
        tx.change(task, status=status, stop_reason=str(reason))
    return wait


def reason_to_vacate(node: Node | None) -> StopReason | None:
    """Return why all tasks have to leave the node; None if they need not."""
    if node is None:
        return StopReason.NODE_REMOVED
    if node.spec.availability is Availability.DRAIN:
        return StopReason.DRAIN
    return StopReason.NODE_DOWN if node.status.state is NodeState.DOWN else None


def reason_to_leave(view: View, task: Task) -> StopReason | None:
    """Return why a task has to leave its node; None if the node suits it and its sidecars."""
    node = view.node(task.node_id)
    reason = reason_to_vacate(node)
    if node is None or reason is not None:
        return reason
    if not is_open_to(view, task.service_name, node):
        return StopReason.TEAM
    group = (task, *filter(is_live, tasks_beside(view, task)))
    return None if all(_meets_constraints(view, node, member) for member in group) else StopReason.CONSTRAINT


def _meets_constraints(view: View, node: Node, task: Task) -> bool:
    service = view.service(task.service_id)
    if service is None or task.scheduled_at:  # a cron job's new spec applies only to its next runs
        return satisfies(node, task.spec)
    return satisfies(node, service_for(service, task).spec.task)
