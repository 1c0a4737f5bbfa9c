"""Moves tasks of a service to other nodes, a few at a time.

Each move spreads the tasks more evenly over the nodes, or moves a task to a node with a lower load.

To move a task, a new task for its slot is created on the target node. The old task stops when the new task is ready to
start (or runs, with start-first).
"""

from collections.abc import Collection, Sequence
from dataclasses import replace

from core.clock import SECOND
from core.ids import IdSource
from core.model import Node, Rebalance, Service, Task, TaskState, UpdateOrder
from core.settings.stops import StopReason
from core.units import format_duration
from manager.orchestrator.layout import Layout, Loads
from manager.orchestrator.update_status import is_unfinished
from manager.rules.bindings import group_bindings
from manager.rules.conditions import group_serves
from manager.rules.data import node_with_cache, unbound_data
from manager.rules.images import last_fetch
from manager.rules.nodes import hostname_of, node_changed
from manager.rules.pressure import is_last_choice
from manager.rules.sidecars import main_task_of, members_of, tasks_beside
from manager.rules.tasks import ended_by_itself, example_task, holds_slot, in_order, is_unplaceable, new_task
from manager.scheduler.dry_run import Demand, why_no_node
from manager.scheduler.fits import objections_on
from manager.scheduler.requirements import current_requirements
from manager.state.store import Event, EventKind, Slot, Transaction, View, slot_of
from manager.state.worklist import Timers, Worklist
from manager.stops.gate import stop, why_must_stay
from manager.stops.guards import Awaited

PROGRESS_LIMIT = 600 * SECOND
"""Time without progress after which a rebalance ends with an error."""


class _Run:
    def __init__(self, tx: Transaction, service: Service, loads: Loads) -> None:
        self._loads = loads
        self.layout = Layout(tx, service, loads)
        self._has_unbound_data = any(unbound_data(tx, member) for member in members_of(tx, service))
        """Whether a moved task would leave its data behind."""
        self.moves: dict[Slot, tuple[Task, Task]] = {}
        """The old and the new task of each slot that is being moved."""
        self.unsettled: set[Slot] = set()
        """Slots without bound volumes whose only live task does not run yet."""
        self.touched: Worklist[Slot] = Worklist(tx.slots(service.id))

    def update_slot(self, tx: Transaction, service: Service, slot: Slot) -> None:
        assert isinstance(slot, int), "only replicated services are rebalanced"
        self._loads.update_slot(tx, service.id, slot)
        self.moves.pop(slot, None)
        self.unsettled.discard(slot)
        live = in_order(
            task for task in tx.tasks_of_slot(service.id, slot) if holds_slot(task) and not task.is_on_trial
        )
        if not live:
            self.layout.remove(slot)
        elif len(live) > 1:
            self.moves[slot] = (live[0], live[-1])
            self.layout.put(slot, live[-1].node_id, former=live[0].node_id)
        else:
            runs = group_serves(tx, live[0])
            # A task without claims may have bound volumes too. The scheduler would send its new task to their home.
            is_bound = self._has_unbound_data or bool(live[0].volumes or group_bindings(tx, service, slot))
            is_bound = is_bound or any(node_with_cache(tx, task) for task in (live[0], *tasks_beside(tx, live[0])))
            self.layout.put(slot, live[0].node_id, movable=runs and not is_bound and _may_move(tx, live[0]))
            if not runs and not is_bound:
                self.unsettled.add(slot)


class Rebalancer:
    """Implements `manager.state.controller_runner.Controller`."""

    def __init__(self, ids: IdSource) -> None:
        self._ids = ids
        self._services: Worklist[str] = Worklist()
        self._runs: dict[str, _Run] = {}
        self._excluded: dict[str, set[str]] = {}
        """Maps service ids to the nodes that cannot take a task or on which a task has ended."""
        self._timers: Timers[str] = Timers()
        self._loads: Loads | None = None
        """Set only while a rebalance runs."""

    def start(self, tx: Transaction, now: int) -> int | None:
        self._services.extend(service.id for service in tx.services() if _is_active(service))
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            self._observe(tx, event)
        self._services.extend(self._timers.take_due(now))
        while self._services:
            if tx.is_full:
                return now
            self._process(tx, self._services.pop(), now)
        if not self._excluded:
            self._loads = None
        return self._timers.next

    def _observe(self, tx: Transaction, event: Event) -> None:
        item = event.object
        if isinstance(item, Service):
            if event.kind is EventKind.DELETE:
                self._forget(item.id)
            elif _is_active(item):
                self._runs.pop(item.id, None)
                self._services.add(item.id)
        elif isinstance(item, Task):
            if self._loads is not None:
                self._loads.update_slot(tx, item.service_id, slot_of(item))
            service_id = main_task_of(tx, item).service_id
            if (run := self._runs.get(service_id)) is not None:
                run.touched.add(slot_of(item))
                self._services.add(service_id)
                if ended_by_itself(item):
                    self._excluded[service_id].add(item.node_id)
        elif isinstance(item, Node) and node_changed(event):
            self._services.extend(self._runs)
            self._runs.clear()

    def _process(self, tx: Transaction, service_id: str, now: int) -> None:
        service = tx.service(service_id)
        if service is None or service.rebalance is None or not _is_active(service):
            self._forget(service_id)
            return
        run = self._runs.get(service_id)
        if run is None:
            self._loads = Loads(tx) if self._loads is None else self._loads
            run = self._runs[service_id] = _Run(tx, service, self._loads)
            last_choices = (node.id for node in tx.nodes() if is_last_choice(node))
            self._excluded.setdefault(service_id, set()).update(last_choices)
        while run.touched:
            run.update_slot(tx, service, run.touched.pop())
        deadline = _deadline(tx, service, service.rebalance, now)
        error = _abort_reason(service, is_late=now >= deadline)
        moved = self._finish_moves(tx, service, run, cancels=bool(error))
        rebalance = replace(service.rebalance, moved=service.rebalance.moved + moved)
        if moved:
            rebalance = replace(rebalance, progress_at=now)
        if error:
            rebalance = replace(rebalance, completed_at=now, error=error)
        else:
            self._begin(tx, service, run, rebalance, now)
            if not (run.moves or run.unsettled or moved):
                error = _why_uneven(tx, service, run.layout, self._excluded[service_id])
                rebalance = replace(rebalance, completed_at=now, error=error)
        if rebalance != service.rebalance:
            tx.update(replace(service, rebalance=rebalance))
        if rebalance.completed_at:
            self._forget(service_id)
        else:
            self._timers.set(service_id, max(deadline, rebalance.progress_at + PROGRESS_LIMIT))

    def _finish_moves(self, tx: Transaction, service: Service, run: _Run, cancels: bool) -> int:
        """Finish or cancel moves, and return the number of finished moves. `cancels` applies to all moves."""
        moved = 0
        for slot, (old, new) in list(run.moves.items()):
            if is_unfinished(service) and new.spec_version == service.spec_version:
                continue  # An update, not the rebalance, has created the new task.
            refused = is_unplaceable(new) or any(map(ended_by_itself, tasks_beside(tx, new)))
            if refused:
                self._excluded[service.id].add(new.node_id)
            if cancels or refused or not run.layout.is_better(new.slot):
                stop(tx, new, StopReason.NOT_NEEDED)
            elif stop(tx, old, StopReason.REBALANCE) is None:
                moved += 1
            run.update_slot(tx, service, slot)
        return moved

    def _begin(self, tx: Transaction, service: Service, run: _Run, rebalance: Rebalance, now: int) -> None:
        """Start moves, up to the limit of unavailable tasks."""
        starts_first = rebalance.order is UpdateOrder.START_FIRST
        desired = TaskState.RUNNING if starts_first else TaskState.READY
        # A rebalance moves at most as many tasks as the service has. Otherwise it might never end in a cluster that
        # keeps changing.
        left = len(run.layout) - rebalance.moved
        while len(run.moves) < min(left, rebalance.max_unavailable - len(run.unsettled)):
            move = run.layout.next_move(self._excluded[service.id])
            if move is None:
                return
            tx.create(new_task(service, move.slot, move.node_id, self._ids, now, desired))
            run.update_slot(tx, service, move.slot)

    def _forget(self, service_id: str) -> None:
        self._runs.pop(service_id, None)
        self._excluded.pop(service_id, None)
        self._timers.clear(service_id)


def _is_active(service: Service) -> bool:
    return service.rebalance is not None and not service.rebalance.completed_at


def _deadline(view: View, service: Service, rebalance: Rebalance, now: int) -> int:
    """Return the time (ns) before which the rebalance does not fail. Arriving images count as progress."""
    deadline = rebalance.progress_at + PROGRESS_LIMIT
    if now < deadline:  # reading all tasks after each change would be slow
        return deadline
    tasks = (task for member in members_of(view, service) for task in view.tasks_of_service(member.id))
    return max(deadline, last_fetch(tasks) + PROGRESS_LIMIT)


def _abort_reason(service: Service, is_late: bool) -> str:
    if is_unfinished(service):
        return "an update of the service has started and places all tasks again"
    if is_late:
        limit = format_duration(PROGRESS_LIMIT)
        return f"no task could be moved for {limit}: see `pyswarm service explain {service.spec.name}`"
    return ""


def _why_uneven(view: View, service: Service, layout: Layout, excluded: Collection[str]) -> str:
    """Return why a node that should get a task cannot take one; empty if the tasks are spread.

    A node that could not even run the task alone should get none.
    """
    task = example_task(service)
    wanted = current_requirements(task, view)
    unsuitable = {node_id for node_id in excluded if why_no_node(view, Demand(task, wanted, node_id))}
    move = layout.next_move(unsuitable, evens_loads=False)
    node = view.node(move.node_id) if move is not None and move.node_id in excluded else None
    if node is None:
        return ""
    if objections := objections_on(view, task, node):
        reason = "; ".join(text for objection in objections for text in objection.reasons)
    else:
        cause = "it is under pressure or impaired" if is_last_choice(node) else "a try there has failed"
        reason = f"{cause}; see `pyswarm service explain {service.spec.name}`"
    return f"the tasks are not spread evenly, because {hostname_of(node)} cannot take one: {reason}"


def _may_move(view: View, task: Task) -> bool:
    """Return whether the task's stop would wait only for its successor."""
    wait = why_must_stay(view, task, StopReason.REBALANCE)
    return wait is None or wait.awaited is Awaited.SUCCESSOR
