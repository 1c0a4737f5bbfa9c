"""Keeps one task of each global service on every suitable node."""

from collections.abc import Sequence

from core.ids import IdSource
from core.model import HostPath, Node, Service, ServiceMode, Task, TaskState, Team
from core.settings.stops import StopReason
from manager.orchestrator.restart import gets_tasks, may_replace, restart
from manager.rules.logins import login_changed
from manager.rules.nodes import node_changed
from manager.rules.paths import admits_all, changed_paths, is_checked, users_of, uses_of
from manager.rules.sidecars import is_sidecar, main_of
from manager.rules.tasks import (
    in_order,
    is_dead,
    is_dirty,
    is_live,
    is_skipped,
    is_wanted,
    may_have,
    new_task,
    spec_changed,
    successor,
    suits_group,
)
from manager.rules.teams import is_open_to
from manager.state.store import Event, EventKind, Transaction
from manager.state.worklist import Timers, Worklist
from manager.stops.gate import reason_to_vacate, stop
from manager.stops.postponed import Postponed

MAX_WRITES = 200
"""The maximum number of writes in one step."""


class GlobalOrchestrator:
    """Implements `manager.state.controller_runner.Controller`."""

    def __init__(self, ids: IdSource) -> None:
        self._ids = ids
        self._services: dict[str, None] = {}
        """Ids of the global services."""
        self._pairs: Worklist[tuple[str, str]] = Worklist()
        """The pairs (service id, node id) to check."""
        self._tasks: Worklist[str] = Worklist()
        """Tasks that have ended."""
        self._timers: Timers[str] = Timers()
        """Ended tasks whose replacement is delayed."""
        self._has_paths: dict[str, bool] = {}
        """Whether any node has the paths of a service, by service id. Valid for one step."""
        self._postponed: Postponed[tuple[str, str]] = Postponed()

    def start(self, tx: Transaction, now: int) -> int | None:
        for service in tx.services():
            self._add_service(tx, service)
        self._tasks.extend(task.id for task in tx.tasks() if self._has_ended(task))
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        self._has_paths.clear()
        for event in events:
            self._observe(tx, event)
        self._tasks.extend(self._timers.take_due(now))
        self._pairs.extend(self._postponed.take_due(tx, events))
        begin = tx.mark
        while self._tasks or self._pairs:
            if tx.is_full or tx.mark - begin >= MAX_WRITES:
                return now
            if self._tasks:
                self._process_task(tx, self._tasks.pop(), now)
            else:
                self._reconcile(tx, *self._pairs.pop(), now)
        return self._timers.next

    def _observe(self, tx: Transaction, event: Event) -> None:
        item = event.object
        if isinstance(item, Service):
            if event.kind is EventKind.DELETE:
                self._services.pop(item.id, None)
                if is_sidecar(item):
                    self._add_service(tx, item)
            elif spec_changed(event) or login_changed(event):
                self._add_service(tx, item)
                if isinstance(event.old, Service) and (former := main_of(tx, event.old)) is not None:
                    self._add_service(tx, former)
        elif isinstance(item, Node):
            if node_changed(event) or (self._services and changed_paths(tx, event)):
                self._pairs.extend((service_id, item.id) for service_id in self._services)
        elif isinstance(item, Team):
            self._pairs.extend((service_id, node.id) for service_id in self._services for node in tx.nodes())
        elif isinstance(item, HostPath):
            for use in users_of(tx, item.spec.name):
                self._add_service(tx, use.service)
        elif isinstance(item, Task) and event.kind is not EventKind.DELETE and self._has_ended(item):
            self._tasks.add(item.id)

    def _has_ended(self, task: Task) -> bool:
        return task.service_id in self._services and is_wanted(task) and is_dead(task)

    def _add_service(self, tx: Transaction, service: Service) -> None:
        """Check a global service on all nodes. For a sidecar, check its main service, whose nodes it limits."""
        if service.spec.mode is not ServiceMode.GLOBAL:
            return
        if not is_sidecar(service):
            self._services[service.id] = None
            self._pairs.extend((service.id, node.id) for node in tx.nodes())
            self._pairs.extend((service.id, str(slot)) for slot in tx.slots(service.id))
            return
        self._services.pop(service.id, None)
        if (main := main_of(tx, service)) is not None and not is_sidecar(main):
            self._add_service(tx, main)

    def _process_task(self, tx: Transaction, task_id: str, now: int) -> None:
        task = tx.task(task_id)
        service = tx.service(task.service_id) if task is not None else None
        if task is None or service is None or not is_wanted(task):
            return
        if not may_have(tx, tx.node(task.node_id), service):
            stop(tx, task, StopReason.ENDED)
            return
        time = restart(tx, service, task, self._ids, now)
        if time is not None:
            self._timers.set(task.id, time)

    def _reconcile(self, tx: Transaction, service_id: str, node_id: str, now: int) -> None:
        service, node = tx.service(service_id), tx.node(node_id)
        if service is None or service_id not in self._services:
            return
        tasks = in_order(tx.tasks_of_slot(service_id, node_id))
        if node is None:
            # The node was removed, so no agent reports on its tasks again, and their history is not needed.
            for task in tasks:
                stop(tx, task, StopReason.NODE_REMOVED, removes=True)
            return
        wanted = [task for task in tasks if is_wanted(task)]
        # Check ended tasks again, because the restart delay of the previous spec may no longer apply.
        self._tasks.extend(task.id for task in wanted if is_dead(task))
        live = [task for task in wanted if is_live(task)]
        if reason := reason_to_vacate(node) or self._why_unsuitable(tx, service, node, live):
            for task in live:
                if wait := stop(tx, task, reason):
                    self._postponed.add(task, (service_id, node_id), wait)
        elif not any(is_dirty(tx, task, service) for task in live):
            for task in live[1:]:
                stop(tx, task, StopReason.NOT_NEEDED)
            if not wanted and gets_tasks(service) and may_have(tx, node, service):
                self._fill(tx, service, node_id, tasks, now)

    def _why_unsuitable(self, tx: Transaction, service: Service, node: Node, live: Sequence[Task]) -> StopReason | None:
        if not is_open_to(tx, service.spec.name, node):
            return StopReason.TEAM
        if not suits_group(tx, node, service):
            return StopReason.CONSTRAINT
        needs_new = any(task.status.state < TaskState.ASSIGNED or is_dirty(tx, task, service) for task in live)
        if needs_new and (self._lacks_paths(tx, service, node) or is_skipped(tx, node, service)):
            return StopReason.CONSTRAINT
        return None

    def _lacks_paths(self, tx: Transaction, service: Service, node: Node) -> bool:
        """Return whether only other nodes have the service's paths."""
        uses = uses_of(tx, service)
        if not is_checked(uses) or admits_all(uses, node):
            return False
        if service.id not in self._has_paths:
            self._has_paths[service.id] = any(admits_all(uses, other) for other in tx.nodes())
        return self._has_paths[service.id]

    def _fill(self, tx: Transaction, service: Service, node_id: str, tasks: Sequence[Task], now: int) -> None:
        last = tasks[-1] if tasks else None
        if last is None:
            tx.create(new_task(service, 0, node_id, self._ids, now, TaskState.RUNNING))
        elif is_dirty(tx, last, service) or may_replace(tx, service, last, now):
            tx.create(successor(service, last, self._ids, now))
