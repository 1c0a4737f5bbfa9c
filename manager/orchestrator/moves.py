"""Moves tasks away from their nodes, if these are down, drained or unsuitable.

A task whose stop waits for its replacement is marked as leaving. It keeps its clients, but the other controllers treat
its slot as if the task had stopped. If its node recovers first, the task stays, and the replacement is removed.
"""

from collections.abc import Sequence
from dataclasses import replace

from core.clock import SECOND
from core.ids import IdSource
from core.model import Service, Task, TaskState, UpdateOrder
from core.settings.stops import StopReason
from core.timing import LONGEST_NODE_WAIT
from manager.orchestrator.restart import is_filled, replace_task
from manager.rules.conditions import RUNS, condition_of, group_serves
from manager.rules.nodes import is_silent
from manager.rules.sidecars import main_task_of
from manager.rules.tasks import (
    awaits_stop_of,
    holds_slot,
    in_order,
    is_dirty,
    is_live,
    is_unplaceable,
    is_wanted,
    later_than,
    neighbours,
    service_for,
    successor,
)
from manager.rules.update_order import is_safe, may_run_twice, moves_start_first, planned_order
from manager.state.store import Event, Transaction, View
from manager.state.worklist import Timers, Worklist
from manager.stops.gate import reason_to_leave, reason_to_vacate, stop
from manager.stops.guards import Awaited, Wait
from manager.stops.postponed import Postponed

MAX_WRITES = 200
"""The maximum number of writes in one step."""
PROBATION = 10 * SECOND
"""How long (ns) a replacement stays after the old node's return. After a reboot, the node first has to find out and
report that its containers are gone."""


def move_if_needed(tx: Transaction, task: Task, ids: IdSource, now: int) -> Wait | None:
    """Like `move`, if the task's node is down, drained or removed. For a sidecar, move the whole group."""
    task = main_task_of(tx, task)
    service = tx.service(task.service_id)
    reason = reason_to_vacate(tx.node(task.node_id))
    if service is None or task.main is not None or not task.node_id or reason is None:
        return None
    return move(tx, service, task, reason, ids, now)


def move(tx: Transaction, service: Service, task: Task, reason: StopReason, ids: IdSource, now: int) -> Wait | None:
    """Replace the task, or let it leave once it has a replacement. Return a wait if the move cannot begin yet."""
    if not holds_slot(task):
        return None
    if not _is_doubled_while_silent(tx, service, task):
        wait = replace_task(tx, service, task, reason, ids, now)
        if wait is None or wait.awaited not in (Awaited.SUCCESSOR, Awaited.ROOM):
            return wait
    _keep_successors_waiting(tx, service, task)
    _add_replacement(tx, service, tx.change(task, is_leaving=True), ids, now)
    return None


def _keep_successors_waiting(tx: Transaction, service: Service, task: Task) -> None:
    """Prevent that a rebalance's new task starts beside `task`, as it would once that is marked as leaving."""
    for other in filter(holds_slot, neighbours(tx, task)):
        if not other.replaces and awaits_stop_of(other, task) and _stops_first(tx, service, task):
            tx.change(other, replaces=task.id)


def reason_to_replace(view: View, service: Service, task: Task) -> StopReason:
    """Return why a leaving task is to be stopped."""
    if reason := reason_to_leave(view, task):
        return reason
    return StopReason.UPDATE if is_dirty(view, task, service_for(service, task)) else StopReason.REPLACED


def _is_doubled_while_silent(view: View, service: Service, task: Task) -> bool:
    """Return whether the task's node is silent, and a replacement may start without waiting for the node."""
    has_node = task.status.state >= TaskState.ASSIGNED
    if not has_node or not is_silent(view.node(task.node_id)):
        return False
    return may_run_twice(view, service, task)


def _add_replacement(tx: Transaction, service: Service, task: Task, ids: IdSource, now: int) -> None:
    """Create a replacement for a leaving task, unless it has one or the restart policy allows no further one."""
    tasks = in_order(neighbours(tx, task))
    if any(is_wanted(other) and not other.is_leaving for other in tasks):
        return
    later = [other for other in later_than(task, tasks) if not other.is_leaving]
    if is_filled(tx, service_for(service, task), later, now):
        return
    new = successor(service, task, ids, now)
    if _stops_first(tx, service, task):
        new = replace(new, replaces=task.id)
    tx.create(new)


def _remove_blocked_replacements(tx: Transaction, service: Service, task: Task) -> None:
    """Remove those that lack a node, and cannot take the task's room because they were made to run beside it."""
    for other in filter(holds_slot, neighbours(tx, task)):
        if is_unplaceable(other) and not other.replaces and _stops_first(tx, service, task):
            stop(tx, other, StopReason.NOT_NEEDED, removes=True)


def _stops_first(view: View, service: Service, task: Task) -> bool:
    """Return whether the replacement of a leaving task has to await the task's stop."""
    if not is_safe(view, service) or task.desired_state <= TaskState.READY:
        return False
    if condition_of(view, task) not in RUNS:
        return not may_run_twice(view, service, task)
    is_planned = is_dirty(view, task, service) and planned_order(view, service) is UpdateOrder.STOP_FIRST
    return is_planned or not moves_start_first(view, service, task)


class Mover:
    """Implements `manager.state.controller_runner.Controller`. It ends the moves of leaving tasks."""

    def __init__(self, ids: IdSource) -> None:
        self._ids = ids
        self._tasks: Worklist[str] = Worklist()
        self._timers: Timers[str] = Timers()
        self._postponed: Postponed[str] = Postponed()
        self._fit_since: dict[str, int] = {}
        """Maps the ids of leaving tasks that could stay to the time (ns) since which they could."""

    def start(self, tx: Transaction, now: int) -> int | None:
        self._tasks.extend(task.id for task in tx.tasks() if task.is_leaving)
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            if isinstance(event.object, Task) and event.object.is_leaving:
                self._tasks.add(event.object.id)
        self._tasks.extend(self._postponed.take_due(tx, events))
        self._tasks.extend(self._timers.take_due(now))
        begin = tx.mark
        while self._tasks:
            if tx.is_full or tx.mark - begin >= MAX_WRITES:
                return now
            self._process(tx, self._tasks.pop(), now)
        return self._timers.next

    def _process(self, tx: Transaction, task_id: str, now: int) -> None:
        self._timers.clear(task_id)
        fit_since = self._fit_since.pop(task_id, now)
        task = tx.task(task_id)
        service = tx.service(task.service_id) if task is not None else None
        if task is None or service is None or not (task.is_leaving and is_live(task)):
            return
        self._postponed.add(task, task_id)
        could_stay = _could_stay(tx, service, task)
        if could_stay and group_serves(tx, task):
            self._end_probation(tx, task, fit_since, now)
            return
        _remove_blocked_replacements(tx, service, task)
        _add_replacement(tx, service, task, self._ids, now)
        if could_stay and not self._starts_too_late(tx, task, now):
            return
        wait = stop(tx, task, reason_to_replace(tx, service, task), now)
        self._postponed.add(task, task_id, wait)
        if wait is not None and wait.check_at is not None:
            self._timers.set(task_id, wait.check_at)

    def _end_probation(self, tx: Transaction, task: Task, fit_since: int, now: int) -> None:
        """Give the task its slot back if it has been fit for long enough."""
        due = fit_since + PROBATION
        if now < due:
            self._fit_since[task.id] = fit_since
            self._timers.set(task.id, due)
            return
        for other in neighbours(tx, task):
            if is_wanted(other) and not other.is_leaving:
                stop(tx, other, StopReason.NOT_NEEDED, removes=True)
        tx.change(task, is_leaving=False)

    def _starts_too_late(self, view: View, task: Task, now: int) -> bool:
        """Return whether the replacement of a task that is not ready is old enough to take the slot for good."""
        serving = [other for other in neighbours(view, task) if holds_slot(other) and group_serves(view, other)]
        if not serving:
            return False
        due = serving[0].meta.created_at + LONGEST_NODE_WAIT
        if now < due:
            self._timers.set(task.id, due)
        return now >= due


def _could_stay(view: View, service: Service, task: Task) -> bool:
    """Return whether a leaving task runs or starts on a suitable node, and is older than its rivals."""
    if reason_to_replace(view, service, task) is not StopReason.REPLACED or task.desired_state is not TaskState.RUNNING:
        return False
    tasks = in_order(neighbours(view, task))
    later = later_than(task, tasks)
    return all(other in later for other in tasks if holds_slot(other))
