"""Runs jobs, whose tasks run until they complete.

Each update starts a new run of the job, and removes the tasks of earlier runs. A cron job has tasks only while its
status has an unfinished run, and only after the tasks of earlier runs have stopped. It keeps some of these as history.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from heapq import heappop, heappush

from core.ids import IdSource
from core.model import Availability, HostPath, Node, NodeState, Service, ServiceMode, Task, TaskState
from core.settings.stops import StopReason
from manager.orchestrator.restart import is_filled, replace_task, restart
from manager.rules.logins import login_changed
from manager.rules.nodes import node_changed
from manager.rules.paths import changed_paths, users_of
from manager.rules.sidecars import is_sidecar
from manager.rules.tasks import (
    in_order,
    is_dead,
    is_eligible,
    is_wanted,
    iteration_of,
    may_have,
    new_task,
    spec_changed,
)
from manager.rules.waits import may_still_run
from manager.state.store import Event, EventKind, Slot, Transaction, slot_of
from manager.state.worklist import Timers, Worklist
from manager.stops.gate import reason_to_leave, reason_to_vacate, stop
from manager.workloads.cron_runs import is_kept, with_result_of_tasks

MAX_WRITES = 200
"""The maximum number of writes in one step."""
MAX_CHECKS = 1_000
"""The maximum number of slots that one step checks."""


@dataclass
class _Run:
    """The progress of a job's current run."""

    mode: ServiceMode
    busy: set[Slot] = field(default_factory=set)
    """Slots with an unfinished task of this or an earlier run."""
    stopping: set[Slot] = field(default_factory=set)
    """Slots of a cron job in which a task of an earlier run may still run."""
    next: int = 1
    """The lowest slot that has not been checked yet."""
    again: list[int] = field(default_factory=list)
    """A heap of the checked slots that may need another task."""

    def take_slot(self, completions: int) -> int | None:
        """Return the lowest slot that may need a new task."""
        if self.again and (self.again[0] <= self.next or self.next > completions):
            return heappop(self.again)
        if self.next > completions:
            return None
        self.next += 1
        return self.next - 1


class JobOrchestrator:
    """Implements `manager.state.controller_runner.Controller`."""

    def __init__(self, ids: IdSource) -> None:
        self._ids = ids
        self._runs: dict[str, _Run] = {}
        self._services: Worklist[str] = Worklist()
        """Jobs to scan."""
        self._slots: Worklist[tuple[str, Slot]] = Worklist()
        self._timers: Timers[tuple[str, Slot]] = Timers()
        """Slots that wait for the restart delay."""
        self._startable: Worklist[str] = Worklist()
        """Replicated jobs that may get tasks in more slots, and cron jobs whose run may have ended."""

    def start(self, tx: Transaction, now: int) -> int | None:
        self._services.extend(service.id for service in tx.services())
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            self._observe(tx, event)
        self._slots.extend(self._timers.take_due(now))
        begin, checks = tx.mark, 0
        while self._services or self._slots or self._startable:
            if tx.is_full or tx.mark - begin >= MAX_WRITES or checks >= MAX_CHECKS:
                return now
            checks += 1
            if self._services:
                self._scan(tx, self._services.pop())
            elif self._slots:
                self._process_slot(tx, *self._slots.pop(), now)
            else:
                self._begin(tx, self._startable.pop(), begin + MAX_WRITES, now)
        return self._timers.next

    def _observe(self, tx: Transaction, event: Event) -> None:
        item = event.object
        if isinstance(item, Service):
            if event.kind is EventKind.DELETE:
                self._runs.pop(item.id, None)
            elif spec_changed(event) or login_changed(event) or _run_changed(event):
                self._services.add(item.id)
        elif isinstance(item, Task):
            if item.service_id in self._runs and (is_dead(item) or event.kind is EventKind.DELETE):
                self._slots.add((item.service_id, slot_of(item)))
        elif isinstance(item, HostPath):
            self._services.extend(use.service.id for use in users_of(tx, item.spec.name) if use.is_global)
        elif isinstance(item, Node) and (node_changed(event) or (self._runs and changed_paths(tx, event))):
            tasks = tx.tasks_of_node(item.id)
            self._slots.extend((task.service_id, slot_of(task)) for task in tasks if task.service_id in self._runs)
            is_global = [key for key, run in self._runs.items() if run.mode is ServiceMode.GLOBAL_JOB]
            self._slots.extend((service_id, item.id) for service_id in is_global)

    def _scan(self, tx: Transaction, service_id: str) -> None:
        service = tx.service(service_id)
        if service is None or not service.spec.mode.is_job or is_sidecar(service):
            self._runs.pop(service_id, None)
            return
        run = self._runs[service_id] = _Run(service.spec.mode)
        self._slots.extend((service_id, slot) for slot in tx.slots(service_id))
        if service.cron is not None:
            run.stopping = {slot for slot in tx.slots(service_id) if _has_earlier_task(tx, service, slot)}
        if run.mode is ServiceMode.GLOBAL_JOB and _is_active(service):
            self._slots.extend((service_id, node.id) for node in tx.nodes())
        self._startable.add(service_id)

    def _process_slot(self, tx: Transaction, service_id: str, slot: Slot, now: int) -> None:
        run, service = self._runs.get(service_id), tx.service(service_id)
        if run is None or service is None:
            return
        self._timers.clear((service_id, slot))
        for task in tx.tasks_of_slot(service_id, slot):
            if isinstance(slot, str) and tx.node(slot) is None and service.cron is None:  # a cron run keeps its failure
                stop(tx, task, StopReason.NODE_REMOVED, removes=True)
            elif task.job_iteration != iteration_of(service):
                stop(tx, task, StopReason.RUN_ENDED, removes=not is_kept(tx, service, task))
        if slot in run.stopping and not _has_earlier_task(tx, service, slot):
            run.stopping.remove(slot)
            if not run.stopping:
                self._services.add(service_id)
        current = _tasks_of_run(tx, service, slot)
        completed = any(task.status.state is TaskState.COMPLETE for task in current)
        for task in current:
            if is_wanted(task) and task.status.state is not TaskState.COMPLETE:
                self._process_task(tx, service, task, completed, now)
        if not _is_active(service) or run.stopping:
            return
        run.busy.discard(slot)
        if isinstance(slot, str):
            self._fill_node(tx, run, service, slot, now)
        elif _is_busy(tx, service_id, slot):
            run.busy.add(slot)
        elif slot <= service.spec.completions and not is_filled(tx, service, _tasks_of_run(tx, service, slot), now):
            heappush(run.again, slot)
        self._startable.add(service_id)

    def _fill_node(self, tx: Transaction, run: _Run, service: Service, node_id: str, now: int) -> None:
        """Create the node's task of a global job, if the node needs one."""
        if not is_filled(tx, service, _tasks_of_run(tx, service, node_id), now):
            node = tx.node(node_id)
            if may_have(tx, node, service):
                tx.create(new_task(service, 0, node_id, self._ids, now, TaskState.READY))
            elif node is not None and _is_expected(node) and is_eligible(tx, node, service):
                run.busy.add(node_id)
        if _is_busy(tx, service.id, node_id):
            run.busy.add(node_id)

    def _process_task(self, tx: Transaction, service: Service, task: Task, completed: bool, now: int) -> None:
        """`completed` is true if another task of the slot has completed."""
        is_global = service.spec.mode is ServiceMode.GLOBAL_JOB
        node = tx.node(task.node_id)
        if not _is_active(service) or (completed and (is_dead(task) or task.desired_state is TaskState.READY)):
            stop(tx, task, StopReason.RUN_ENDED)
        elif service.cron is not None and task.status.state < TaskState.ASSIGNED and task.spec != service.spec.task:
            # The task has not begun. With its old spec it may never get a node, and would block all later runs.
            stop(tx, task, StopReason.UPDATE, removes=True)
        elif is_dead(task):
            if is_global and not may_have(tx, node, service):
                stop(tx, task, StopReason.ENDED)
            elif (time := restart(tx, service, task, self._ids, now)) is not None:
                self._timers.set((service.id, slot_of(task)), time)
        elif is_global:
            if reason := reason_to_leave(tx, task):
                stop(tx, task, reason)
        elif task.node_id and (reason := reason_to_vacate(node)):
            replace_task(tx, service, task, reason, self._ids, now)

    def _begin(self, tx: Transaction, service_id: str, limit: int, now: int) -> None:
        """Create tasks in more slots. Stop at the job's concurrency, or when `tx.mark` reaches `limit`.

        End the run of a cron job that needs no more tasks.
        """
        run, service = self._runs.get(service_id), tx.service(service_id)
        if run is None or service is None or not _is_active(service) or run.stopping:
            return
        while run.mode is ServiceMode.REPLICATED_JOB and len(run.busy) < service.spec.concurrency:
            if tx.mark >= limit:
                self._startable.add(service_id)
                return
            slot = run.take_slot(service.spec.completions)
            if slot is None:
                break
            if not is_filled(tx, service, _tasks_of_run(tx, service, slot), now):
                tx.create(new_task(service, slot, "", self._ids, now, TaskState.READY))
                run.busy.add(slot)
        if service.cron is not None and not run.busy:
            tx.update(with_result_of_tasks(tx, service, now))


def _is_active(job: Service) -> bool:
    """Return whether the job may have unfinished tasks."""
    return job.cron is None or job.cron.is_running


def _run_changed(event: Event) -> bool:
    """Return whether the event starts or ends a run of a cron job."""
    new, old = event.object, event.old
    if not (isinstance(new, Service) and isinstance(old, Service) and new.cron and old.cron):
        return False
    return new.cron.run != old.cron.run


def _is_expected(node: Node) -> bool:
    """Return whether the node will accept tasks once it has connected to a new leader."""
    return node.status.state is NodeState.UNKNOWN and node.spec.availability is Availability.ACTIVE


def _has_earlier_task(tx: Transaction, job: Service, slot: Slot) -> bool:
    iteration = iteration_of(job)
    return any(task.job_iteration != iteration and may_still_run(tx, task) for task in tx.tasks_of_slot(job.id, slot))


def _tasks_of_run(tx: Transaction, service: Service, slot: Slot) -> list[Task]:
    iteration = iteration_of(service)
    return in_order(task for task in tx.tasks_of_slot(service.id, slot) if task.job_iteration == iteration)


def _is_busy(tx: Transaction, service_id: str, slot: Slot) -> bool:
    return any(
        (is_wanted(task) and task.status.state is not TaskState.COMPLETE) or may_still_run(tx, task)
        for task in tx.tasks_of_slot(service_id, slot)
    )
