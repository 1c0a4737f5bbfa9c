"""Keeps the requested number of slots for each replicated service, with one live task in each slot."""

from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from heapq import heapify, heappop, heapreplace
from itertools import chain, count, islice

from core.ids import IdSource
from core.model import Node, Service, ServiceMode, Task, TaskState
from core.settings.stops import StopReason
from manager.orchestrator.moves import move_if_needed
from manager.orchestrator.ordered import advance, in_turn, waits_for_slot
from manager.orchestrator.restart import is_filled, restart
from manager.rules.bindings import can_bind, has_slot_volumes, own_slots, slots_with_unnamed
from manager.rules.clients import has_switched, is_switched, is_switching, pool_move_of
from manager.rules.conditions import Condition, condition_of
from manager.rules.logins import login_changed
from manager.rules.nodes import is_lost, must_leave, node_changed
from manager.rules.outdated_nodes import OutdatedNodes
from manager.rules.sidecars import is_sidecar, members_of
from manager.rules.stopped import ended_with_service
from manager.rules.tasks import (
    in_order,
    is_dead,
    is_live,
    is_wanted,
    new_task,
    replicas_of,
    spec_changed,
    was_autoscaled,
    without_trial,
)
from manager.rules.update_order import is_ordered
from manager.state.store import Event, EventKind, Transaction, View
from manager.state.worklist import Timers, Worklist
from manager.stops.gate import stop
from manager.stops.postponed import Postponed

MAX_WRITES = 200
"""The maximum number of writes in one step."""
MAX_CHECKS = 5_000
"""A step ends when it has checked at least this number of slots."""


@dataclass(frozen=True, slots=True)
class _Plan:
    """The slots of a service that must still be created or removed."""

    missing: deque[int] = field(default_factory=deque)
    surplus: deque[int] = field(default_factory=deque)


class ReplicatedOrchestrator:
    """Implements `manager.state.controller_runner.Controller`.

    After a change of a service's spec, all its slots are checked. After a change of a task, only this task is checked.
    """

    def __init__(self, ids: IdSource) -> None:
        self._ids = ids
        self._tasks: Worklist[str] = Worklist()
        """Tasks that have ended, or whose node is lost or drained, and tasks that may no longer have to wait."""
        self._timers: Timers[str] = Timers()
        """Ended tasks whose replacement is delayed."""
        self._services: Worklist[str] = Worklist()
        self._plans: dict[str, _Plan] = {}
        self._ordered: set[str] = set()
        """The ids of ordered services."""
        self._postponed: Postponed[str] = Postponed()
        self._outdated = OutdatedNodes()

    def start(self, tx: Transaction, now: int) -> int | None:
        self._outdated = OutdatedNodes.of(tx)
        self._services.extend(service.id for service in tx.services())
        available = {"", *(node.id for node in tx.nodes() if not must_leave(node))}
        for task in tx.tasks():
            if (task.node_id not in available or is_dead(task)) and is_wanted(task):
                self._tasks.add(task.id)
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            self._observe(tx, event)
        for event in events if self._ordered else ():
            self._observe_order(tx, event)
        self._tasks.extend(self._timers.take_due(now))
        self._tasks.extend(self._postponed.take_due(tx, events))
        begin, checks = tx.mark, 0
        while self._tasks or self._services or self._plans:
            if tx.is_full or tx.mark - begin >= MAX_WRITES or checks >= MAX_CHECKS:
                return now
            if self._tasks:
                self._process_task(tx, self._tasks.pop(), now)
            elif self._services:
                checks += self._make_plan(tx, self._services.pop(), now)
            else:
                self._execute_plan(tx, begin + MAX_WRITES, now)
        return self._timers.next

    def _observe(self, tx: Transaction, event: Event) -> None:
        item = event.object
        if isinstance(item, Service):
            if event.kind is EventKind.DELETE:
                self._plans.pop(item.id, None)
                self._ordered.discard(item.id)
            elif spec_changed(event) or login_changed(event) or was_autoscaled(event) or has_switched(event):
                self._services.add(item.id)
        elif isinstance(item, Task):
            if event.kind is not EventKind.DELETE:
                if is_wanted(item) and is_dead(item):
                    self._tasks.add(item.id)
            elif is_wanted(item):
                self._services.add(item.service_id)
        elif isinstance(item, Node) and (event.kind is EventKind.DELETE or must_leave(item)):
            self._tasks.extend(task.id for task in tx.tasks_of_node(item.id) if is_live(task))

    def _observe_order(self, tx: Transaction, event: Event) -> None:
        """Check the tasks that wait for a task that now runs, or for a task on a node that is no longer down."""
        item = event.object
        tasks = tx.tasks_of_node(item.id) if node_changed(event) else (item,) if isinstance(item, Task) else ()
        for task in tasks:
            if task.service_id in self._ordered and task.status.state is TaskState.RUNNING:
                following = tx.tasks_of_slot(task.service_id, task.slot + 1)
                self._tasks.extend(other.id for other in following if waits_for_slot(other))

    def _process_task(self, tx: Transaction, task_id: str, now: int) -> None:
        task = tx.task(task_id)
        service = tx.service(task.service_id) if task is not None else None
        if task is None or service is None or not _is_replicated(service) or not is_wanted(task):
            return
        if is_dead(task):
            time = restart(tx, service, task, self._ids, now)
            if time is not None:
                self._timers.set(task.id, time)
        elif waits_for_slot(task):
            advance(tx, service, task, self._ids, now)
        elif wait := move_if_needed(tx, task, self._ids, now):
            self._postponed.add(task, task.id, wait)

    def _make_plan(self, tx: Transaction, service_id: str, now: int) -> int:
        """Plan which slots to create or remove. Return the number of existing slots."""
        self._plans.pop(service_id, None)
        service = tx.service(service_id)
        if service is None or not _is_replicated(service) or service.is_stopped:
            return 0
        slots = {int(slot): tasks for slot, tasks in tx.slots(service_id).items()}
        # Check ended tasks again, because the restart delay of the previous spec may no longer apply.
        self._tasks.extend(task.id for tasks in slots.values() for task in tasks if is_wanted(task) and is_dead(task))
        self._tasks.extend(tasks[-1].id for tasks in slots.values() if waits_for_slot(tasks[-1]))
        (self._ordered.add if is_ordered(service.spec) else self._ordered.discard)(service_id)
        if service.trial is not None:
            service, slots = without_trial(service), {slot: _old(tasks) for slot, tasks in slots.items()}
        filled = {slot for slot, tasks in slots.items() if is_filled(tx, service, tasks, now)}
        replicas = replicas_of(service)
        if is_ordered(service.spec) or any(has_slot_volumes(tx, member) for member in members_of(tx, service)):
            plan = _keep_lowest(replicas, filled, slots)
        else:
            plan = _keep_present(tx, service, filled, slots)
        if is_switched(service) and pool_move_of(service):
            plan.missing.clear()  # the release has stopped the old tasks with pools
        if replicas and self._outdated.hold_up(service):
            # Nodes of another version would go on sending clients to the tasks that serve.
            unused = (slot for slot in plan.surplus if not _may_have_clients(tx, slots[slot]))
            plan = _Plan(plan.missing, surplus=deque(unused))
        self._plans[service_id] = plan
        return len(slots)

    def _execute_plan(self, tx: Transaction, limit: int, now: int) -> None:
        """Continue the oldest plan until the transaction has `limit` writes."""
        service_id, plan = next(iter(self._plans.items()))
        stored = tx.service(service_id)
        service = stored and without_trial(stored)
        while service is not None and tx.mark < limit:
            if plan.missing:
                slot = plan.missing.popleft()
                tasks = tx.tasks_of_slot(service_id, slot)
                tasks = tasks if service.trial is None else _old(tasks)
                if not is_filled(tx, service, tasks, now):
                    # manager.orchestrator.starter starts a READY task only after the slot's earlier tasks have stopped.
                    desired = TaskState.READY if tasks else TaskState.RUNNING
                    tx.create(in_turn(tx, service, new_task(service, slot, "", self._ids, now, desired), tasks))
            elif plan.surplus:
                tasks = tx.tasks_of_slot(service_id, plan.surplus.popleft())
                if is_switching(service):  # the switch chooses which of its new tasks stay
                    tasks = _old(tasks)
                for task in tasks:
                    stop(tx, task, StopReason.SCALED_DOWN, removes=True)
            else:
                break
        if service is None or not (plan.missing or plan.surplus):
            del self._plans[service_id]


def _may_have_clients(view: View, tasks: Sequence[Task]) -> bool:
    running = (task for task in tasks if task.status.state is TaskState.RUNNING)
    return any(not is_lost(view.node(task.node_id)) for task in running)


def _old(tasks: Sequence[Task]) -> list[Task]:
    """Return the tasks that are neither on trial nor on standby. Only they fill slots during a trial."""
    return [task for task in tasks if not task.is_on_trial and not task.is_standby]


def _keep_present(view: View, service: Service, filled: set[int], slots: dict[int, Sequence[Task]]) -> _Plan:
    """Return the plan for a service whose slots are alike. After a stop, it gets the same slots again."""
    empty = (slot for slot, tasks in slots.items() if tasks and slot not in filled)
    stopped = {slot for slot in empty if ended_with_service(in_order(slots[slot])[-1])}
    present = filled | stopped
    lacking = replicas_of(service) - len(present)
    if lacking < 0:
        surplus = deque(islice(removal_order(view, service, present, slots), -lacking))
        return _Plan(missing=deque(sorted(stopped.difference(surplus))), surplus=surplus)
    with_data = {slot for member in members_of(view, service) for slot in slots_with_unnamed(view, member)}
    unused = (slot for slot in count(1) if slot not in present and slot not in with_data)
    free = chain(sorted(with_data - present), unused)
    return _Plan(missing=deque([*sorted(stopped), *islice(free, lacking)]))


def _keep_lowest(replicas: int, filled: set[int], slots: dict[int, Sequence[Task]]) -> _Plan:
    """Return the plan for a service whose slots differ. It removes the highest slots, and adds the lowest free ones.

    A slot is kept even if its task has ended and was not restarted.
    """
    used = {slot for slot, tasks in slots.items() if any(task.desired_state < TaskState.REMOVE for task in tasks)}
    free = (slot for slot in count(1) if slot not in used)
    kept = set(islice(chain(sorted(used), free), replicas))
    return _Plan(missing=deque(sorted(kept - filled)), surplus=deque(sorted(used - kept, reverse=True)))


def removal_order(view: View, service: Service, filled: set[int], slots: dict[int, Sequence[Task]]) -> Iterator[int]:
    """Yield slots in the order in which scaling down removes them.

    Slots whose tasks have failed, or whose nodes are down, come first. A slot that keeps the volume of the former
    single replica comes last.
    """
    members = (member for member in members_of(view, service) if can_bind(view, member))
    kept = {slot for member in members for slot in own_slots(view, member)} & filled
    failed = {slot for slot in filled - kept if _has_failed(view, slots[slot])}
    others = _scale_down_order(filled - kept - failed, slots)
    return chain(_scale_down_order(failed, slots), others, sorted(kept, reverse=True))


def _has_failed(view: View, tasks: Sequence[Task]) -> bool:
    """Return whether no task of a slot serves, or starts for the first time on a node.

    The replacement of a task whose node is down is no first start.
    """
    live = [(task, condition_of(view, task)) for task in tasks if is_live(task)]
    conditions = {condition for _, condition in live}
    if Condition.SERVING in conditions:
        return False
    if conditions & {Condition.SILENT, Condition.GONE}:
        return True
    starting = (task for task, condition in live if condition is Condition.STARTING)
    return not any(task.node_id and task.failures is None for task in starting)


def _scale_down_order(filled: set[int], slots: dict[int, Sequence[Task]]) -> Iterator[int]:
    """Yield slots to remove, in an order that keeps the service evenly spread.

    Slots without a node come first. Then each slot is taken from the node with the most replicas. On a node, slots
    whose task does not run come first, then those with the highest numbers.
    """
    by_node: dict[str, list[tuple[bool, int]]] = {}
    for slot in filled:
        task = next(filter(is_live, slots[slot]), None)
        runs = task is not None and task.status.state is TaskState.RUNNING
        by_node.setdefault(task.node_id if task is not None else "", []).append((runs, -slot))
    for copies in by_node.values():
        copies.sort(reverse=True)
    yield from (-number for _, number in reversed(by_node.pop("", [])))
    heap = [(-len(copies), copies[-1], node_id) for node_id, copies in by_node.items()]
    heapify(heap)
    while heap:
        _, (_, number), node_id = heap[0]
        yield -number
        copies = by_node[node_id]
        copies.pop()
        if copies:
            heapreplace(heap, (-len(copies), copies[-1], node_id))
        else:
            heappop(heap)


def _is_replicated(service: Service) -> bool:
    return service.spec.mode is ServiceMode.REPLICATED and not is_sidecar(service)
