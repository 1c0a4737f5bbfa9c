"""Starts the slots of an ordered service upwards, each after the slot before it runs and is healthy.

Only the first task of a slot waits. It stays NEW, so it has no addresses, node or volumes. Its code
WAITS_FOR_SLOT is stored, so a new leader can tell such a task from a restarted one.
"""

from collections.abc import Sequence
from dataclasses import replace

from core.ids import IdSource
from core.model import Service, StatusCode, Task, TaskState, TaskStatus
from manager.rules.tasks import is_dirty, is_live, is_wanted, new_task
from manager.rules.update_order import is_ordered
from manager.rules.waits import may_still_run
from manager.state.store import Transaction, View

_WAITING = "waiting for the previous slot"


def waits_for_slot(task: Task) -> bool:
    """Return whether the task waits for the slot before its own."""
    return task.status.code == StatusCode.WAITS_FOR_SLOT and task.status.state is TaskState.NEW and is_wanted(task)


def in_turn(view: View, service: Service, task: Task, earlier: Sequence[Task]) -> Task:
    """Return the new `task`, as a waiting task if it must wait. `earlier` are the other tasks of its slot."""
    if not _must_wait(view, service, task.slot) or any(other.desired_state < TaskState.REMOVE for other in earlier):
        return task
    reason = f"waits for slot {task.slot - 1} to be healthy"
    return replace(task, status=replace(task.status, message=_WAITING, err=reason, code=StatusCode.WAITS_FOR_SLOT))


def advance(tx: Transaction, service: Service, task: Task, ids: IdSource, now: int) -> None:
    """Replace the waiting `task` if its spec is outdated. Let it start if it need not wait any longer.

    Rolling updates skip waiting tasks, because these may wait for the slot that the update has to repair.
    """
    if is_dirty(tx, task, service):
        tx.delete(Task, task.id)
        tx.create(in_turn(tx, service, new_task(service, task.slot, "", ids, now, task.desired_state), ()))
    elif not _must_wait(tx, service, task.slot):
        tx.update(replace(task, status=TaskStatus(now, TaskState.NEW, "created")))


def _must_wait(view: View, service: Service, slot: int) -> bool:
    if not is_ordered(service.spec) or slot == 1:
        return False
    # A health check delays the state RUNNING until the task is healthy. An outdated task is about to be stopped.
    return not any(
        is_live(task)
        and task.status.state is TaskState.RUNNING
        and may_still_run(view, task)
        and not is_dirty(view, task, service)
        for task in view.tasks_of_slot(service.id, slot - 1)
    )
