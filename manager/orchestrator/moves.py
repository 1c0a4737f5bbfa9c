"""Moves tasks away from their nodes, and stops a task only when its replacement runs, if both may run at once.

Such a task is marked as leaving. It keeps its clients, but the other controllers treat its slot as if the task had
stopped. If its node recovers first, the task stays, and the replacement is removed.
"""

from collections.abc import Sequence

from core.clock import SECOND
from core.ids import IdSource
from core.levels import LEVEL_0_5
from core.model import Availability, Node, Service, ServiceMode, Silence, Task, TaskState
from core.timing import LONGEST_NODE_WAIT
from manager.orchestrator.ordered import is_ordered
from manager.orchestrator.restart import is_filled, replace_task
from manager.orchestrator.update_status import starts_first
from manager.queries.bindings import must_be_replaced
from manager.queries.nodes import is_silent, must_leave, node_changed
from manager.queries.paths import is_only_place
from manager.queries.sidecars import main_task_of, sidecars_run, tasks_beside
from manager.queries.tasks import (
    holds_slot,
    in_order,
    is_dirty,
    is_live,
    is_running,
    is_wanted,
    neighbours,
    replicas_of,
    satisfies,
    service_for,
    successor,
    want,
)
from manager.queries.waits import silence_endured_by
from manager.state.store import Event, Transaction, View, slot_of
from manager.state.store.level import level_of
from manager.state.worklist import Timers, Worklist

MAX_WRITES = 200
"""The maximum number of writes in one step."""
PROBATION = 10 * SECOND
"""How long (ns) a replacement stays after the old node's return. After a reboot, the node first has to find out and
report that its containers are gone."""
ROOM_WAIT = 5 * SECOND
"""How long (ns) a replacement may lack a node before old tasks have to make room."""


def move_if_needed(tx: Transaction, task: Task, ids: IdSource, now: int) -> None:
    """Replace a live task that must leave its node. For a sidecar, check and replace the whole group."""
    task = main_task_of(tx, task)
    service = tx.service(task.service_id)
    if service is None or task.main is not None or not holds_slot(task):
        return
    if _leaves_after_replacement(tx, service, task):
        _add_replacement(tx, service, tx.change(task, is_leaving=True), ids, now)
    elif must_be_replaced(tx, task):
        replace_task(tx, service, task, ids, now)


def moves_start_first(view: View, task: Task) -> bool:
    """Return whether a planned move keeps the task until its replacement runs."""
    service = view.service(task.service_id)
    if service is None or not is_running(view, task):
        return False
    return starts_first(view, service) and _may_run_twice(view, service, task)


def _leaves_after_replacement(view: View, service: Service, task: Task) -> bool:
    node = view.node(task.node_id)
    if node is None or task.status.state < TaskState.ASSIGNED:
        return False
    if is_silent(node):
        return _may_run_twice(view, service, task)
    return node.spec.availability is Availability.DRAIN and moves_start_first(view, task)


def _may_run_twice(view: View, service: Service, task: Task) -> bool:
    """Return whether the task's slot may have a second task on another node."""
    if level_of(view) < LEVEL_0_5 or service.spec.mode is not ServiceMode.REPLICATED or is_ordered(service.spec):
        return False
    if silence_endured_by(view, task) is Silence.LONG:
        return False
    if any(network.address for network in task.spec.networks):
        return False
    if any(member.volumes or is_only_place(view, member) for member in (task, *tasks_beside(view, task))):
        return False
    return replicas_of(service) > 1 or starts_first(view, service)


def _add_replacement(tx: Transaction, service: Service, task: Task, ids: IdSource, now: int) -> None:
    """Create a replacement for a leaving task, unless it has one or the restart policy allows no further one."""
    tasks = in_order(neighbours(tx, task))
    if any(is_wanted(other) and not other.is_leaving for other in tasks):
        return
    later = [other for other in _later_than(task, tasks) if not other.is_leaving]
    if not is_filled(tx, service_for(service, task), later, now):
        tx.create(successor(service, task, ids, now))


def _later_than(task: Task, tasks: Sequence[Task]) -> Sequence[Task]:
    """Return those of the ordered `tasks` that follow `task`."""
    task_ids = [other.id for other in tasks]
    return tasks[task_ids.index(task.id) + 1 :]


class Mover:
    """Implements `manager.state.controller_runner.Controller`. It ends the moves of leaving tasks."""

    def __init__(self, ids: IdSource) -> None:
        self._ids = ids
        self._tasks: Worklist[str] = Worklist()
        self._timers: Timers[str] = Timers()
        self._leaving: dict[str, set[str]] = {}
        """Maps service ids to the ids of their leaving tasks."""
        self._fit_since: dict[str, int] = {}
        """Maps the ids of leaving tasks that could stay to the time (ns) since which they could."""

    def start(self, tx: Transaction, now: int) -> int | None:
        for task in tx.tasks():
            if task.is_leaving:
                self._note(task)
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            self._observe(tx, event)
        self._tasks.extend(self._timers.take_due(now))
        begin = tx.mark
        while self._tasks:
            if tx.is_full or tx.mark - begin >= MAX_WRITES:
                return now
            self._process(tx, self._tasks.pop(), now)
        return self._timers.next

    def _note(self, task: Task) -> None:
        self._leaving.setdefault(task.service_id, set()).add(task.id)
        self._tasks.add(task.id)

    def _forget(self, task: Task) -> None:
        self._fit_since.pop(task.id, None)
        task_ids = self._leaving.get(task.service_id, set())
        task_ids.discard(task.id)
        if not task_ids:
            self._leaving.pop(task.service_id, None)

    def _observe(self, view: View, event: Event) -> None:
        item = event.object
        if isinstance(item, Task) and item.is_leaving:
            if view.task(item.id) is None:
                self._forget(item)
            else:
                self._note(item)
        if not self._leaving:
            return
        if isinstance(item, Task):
            self._check_slot_of(view, main_task_of(view, item))
        elif isinstance(item, Service):
            self._tasks.extend(sorted(self._leaving.get(item.id, ())))
        elif isinstance(item, Node) and node_changed(event):
            for task in view.tasks_of_node(item.id):
                self._check_slot_of(view, task)

    def _check_slot_of(self, view: View, task: Task) -> None:
        if task.service_id in self._leaving:
            tasks = view.tasks_of_slot(task.service_id, slot_of(task))
            self._tasks.extend(other.id for other in tasks if other.is_leaving)

    def _process(self, tx: Transaction, task_id: str, now: int) -> None:
        self._timers.clear(task_id)
        task = tx.task(task_id)
        if task is None:
            return
        service = tx.service(task.service_id)
        if service is None or not (task.is_leaving and is_live(task)):
            self._forget(task)
            return
        could_stay = _could_stay(tx, service, task)
        if could_stay and _serves(tx, task):
            self._end_probation(tx, task, now)
            return
        self._fit_since.pop(task_id, None)
        _add_replacement(tx, service, task, self._ids, now)
        must_stop = self._starts_too_late(tx, task, now) if could_stay else self._must_stop(tx, service, task, now)
        if must_stop:
            want(tx, task, TaskState.SHUTDOWN)
            self._forget(task)

    def _end_probation(self, tx: Transaction, task: Task, now: int) -> None:
        """Give the task its slot back if it has been fit for long enough."""
        due = self._fit_since.setdefault(task.id, now) + PROBATION
        if now < due:
            self._timers.set(task.id, due)
            return
        for other in neighbours(tx, task):
            if is_wanted(other) and not other.is_leaving:
                want(tx, other, TaskState.REMOVE)
        tx.change(task, is_leaving=False)
        self._forget(task)

    def _starts_too_late(self, view: View, task: Task, now: int) -> bool:
        """Return whether the replacement of a task that is not ready is old enough to take the slot for good."""
        serving = [other for other in neighbours(view, task) if holds_slot(other) and _serves(view, other)]
        if not serving:
            return False
        due = serving[0].meta.created_at + LONGEST_NODE_WAIT
        if now < due:
            self._timers.set(task.id, due)
        return now >= due

    def _must_stop(self, view: View, service: Service, task: Task, now: int) -> bool:
        node = view.node(task.node_id)
        if node is None or not _may_run_twice(view, service, task):
            return True
        own = service_for(service, task)
        is_unwelcome = node.spec.availability is Availability.DRAIN or not satisfies(node, own.spec.task)
        if is_silent(node) and not is_unwelcome and not is_dirty(view, task, own):
            return False
        replacements = list(filter(holds_slot, neighbours(view, task)))
        if any(_serves(view, other) for other in replacements):
            return True
        return is_unwelcome and self._lacks_room(view, task, replacements, now)

    def _lacks_room(self, view: View, task: Task, replacements: Sequence[Task], now: int) -> bool:
        """Return whether no node can take the replacement, and no node that is only silent may do so soon."""
        unplaced = [other for other in replacements if other.status.state < TaskState.ASSIGNED and other.status.err]
        if not unplaced:
            return False
        due = (unplaced[0].meta.created_at or now) + ROOM_WAIT
        if now >= due and not any(map(is_silent, view.nodes())):
            return True
        self._timers.set(task.id, due if now < due else now + ROOM_WAIT)
        return False


def _could_stay(view: View, service: Service, task: Task) -> bool:
    """Return whether a leaving task runs or starts on a suitable node, and is older than its rivals."""
    node = view.node(task.node_id)
    own = service_for(service, task)
    if node is None or must_leave(node) or not satisfies(node, own.spec.task):
        return False
    if is_dirty(view, task, own) or task.desired_state is not TaskState.RUNNING:
        return False
    tasks = in_order(neighbours(view, task))
    later = _later_than(task, tasks)
    return all(other in later for other in tasks if holds_slot(other))


def _serves(view: View, task: Task) -> bool:
    return is_running(view, task) and not task.status.err and sidecars_run(view, task)
