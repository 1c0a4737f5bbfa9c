"""Creates, starts, restarts and stops the tasks of sidecars, by following the tasks of their main services.

The other orchestrators skip sidecars. They run before this one, so a group's tasks are created in one transaction, and
are stopped in one transaction.
"""

from collections.abc import Sequence
from dataclasses import replace

from core.ids import IdSource
from core.model import DependencyCondition, JobStatus, MainTask, Service, Task, TaskState
from core.settings.service import settings_of
from core.settings.stops import StopReason
from manager.orchestrator.restart import delay_end, may_replace, start_time, stop_limit
from manager.orchestrator.retries import backoff_end
from manager.orchestrator.starter import start_task
from manager.rules.sidecars import main_of, shares_of, sidecars_of
from manager.rules.tasks import (
    ended_by_itself,
    is_dead,
    is_dirty,
    is_live,
    is_wanted,
    neighbours,
    new_task,
    newest,
    successor,
)
from manager.state.store import Event, Transaction
from manager.state.worklist import Timers, Worklist
from manager.stops.gate import stop

MAX_WRITES = 200
"""The maximum number of writes in one step, apart from those for the step's events."""


class SidecarOrchestrator:
    """Implements `manager.state.controller_runner.Controller`."""

    def __init__(self, ids: IdSource) -> None:
        self._ids = ids
        self._names: set[str] = set()
        """The names of the main services, in lower case."""
        self._groups: Worklist[str] = Worklist()
        """The ids of the main tasks to check."""
        self._timers: Timers[str] = Timers()

    def start(self, tx: Transaction, now: int) -> int | None:
        for service in tx.services():
            self._observe_service(tx, service)
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        changed: Worklist[str] = Worklist()
        for _, item, _ in events:
            if isinstance(item, Service):
                self._observe_service(tx, item)
            elif self._names and isinstance(item, Task):
                if item.main is not None:
                    # The sidecar of the slot's next group may wait for the end of this task.
                    changed.extend(task.main.id for task in (item, *neighbours(tx, item)) if task.main is not None)
                elif item.service_name.lower() in self._names:
                    changed.add(item.id)
        while changed:
            self._check_group(tx, changed.pop(), now)
        self._groups.extend(self._timers.take_due(now))
        begin = tx.mark
        while self._groups:
            if tx.is_full or tx.mark - begin >= MAX_WRITES:
                return now
            self._check_group(tx, self._groups.pop(), now)
        return self._timers.next

    def _observe_service(self, tx: Transaction, service: Service) -> None:
        sidecar = settings_of(service.spec).sidecar
        if sidecar is None:
            return
        if not sidecars_of(tx, sidecar.main):
            self._names.discard(sidecar.main.lower())
            return
        self._names.add(sidecar.main.lower())
        for task in list(tx.tasks_of_service(service.id)):
            if task.main is not None:
                self._groups.add(task.main.id)
            else:
                stop(tx, task, StopReason.REGROUPED, removes=True)  # it began while the label had no effect
        if (main := main_of(tx, service)) is not None:
            self._groups.extend(task.id for task in tx.tasks_of_service(main.id) if is_live(task))

    def _check_group(self, tx: Transaction, main_id: str, now: int) -> None:
        self._timers.clear(main_id)
        main, beside = tx.task(main_id), tx.find(Task, "main", main_id)
        if main is None or not is_live(main):
            is_removed = main is None or main.desired_state is TaskState.REMOVE
            for task in beside:
                stop(tx, task, StopReason.MAIN_STOPPED, removes=is_removed)
            return
        beside = [task for task in beside if task.desired_state < TaskState.REMOVE]
        times = [
            self._check_sidecar(tx, service, main, [task for task in beside if task.service_id == service.id], now)
            for service in sidecars_of(tx, main.service_name)
        ]
        if time := min(filter(None, times), default=None):
            self._timers.set(main_id, time)

    def _check_sidecar(
        self, tx: Transaction, service: Service, main: Task, tasks: Sequence[Task], now: int
    ) -> int | None:
        """Check one sidecar's `tasks` beside a live main task. Return when (ns) to check again.

        A rolling update brings new and changed sidecars to the groups that have a node. Jobs have no such updates, so
        their groups get new sidecars at once, and changed ones at the next start of the sidecar.
        """
        is_job = main.job_iteration is not None
        if main.job_iteration is not None:
            service = replace(service, job_status=JobStatus(main.job_iteration))
        task = self._current_task(tx, service, main, tasks, now)
        if task is None or task.main is None:
            return None
        own = service if is_job else _with_spec_of(service, task)
        if is_dead(task):
            restart_at = _restart_time(tx, own, task, main, now)
            if restart_at > now:  # the dead task keeps its place during the delay
                return restart_at
            is_allowed = may_replace(tx, own, task, now)
            stop(tx, task, StopReason.ENDED)
            if not is_allowed:
                return None
            shares = shares_of(service) if is_job else task.main.shares
            task = _create(tx, successor(own, task, self._ids, now), main, shares)
        # It has been started already, or must not start yet.
        if task.desired_state is not TaskState.READY or _must_wait(service, main):
            return None
        start_at = start_time(tx, own, task, now)
        if start_at > now:
            return start_at
        start_task(tx, service, task)
        return None

    def _current_task(
        self, tx: Transaction, service: Service, main: Task, tasks: Sequence[Task], now: int
    ) -> Task | None:
        """Return the sidecar's wanted task. Create or replace it first, unless that is left to a rolling update."""
        is_job = main.job_iteration is not None
        has_node = main.status.state >= TaskState.ASSIGNED
        task = next(filter(is_wanted, tasks), None)
        needs_new_task = not tasks and (is_job or not has_node)
        if is_job and not has_node and task is not None and is_dirty(tx, task, service):
            tx.delete(Task, task.id)
            needs_new_task = True
        if not needs_new_task:
            return task
        new = new_task(service, main.slot, "", self._ids, now, TaskState.READY)
        return _create(tx, new, main, shares_of(service))


def _create(tx: Transaction, task: Task, main: Task, shares: tuple[str, ...]) -> Task:
    task = replace(task, node_id=main.node_id, main=MainTask(main.id, shares), scheduled_at=main.scheduled_at)
    former = tx.find(Task, "main", main.replaces) if main.replaces else ()
    replaced = newest(other for other in former if other.service_id == task.service_id)
    task = replace(task, replaces=replaced.id if replaced else "")
    tx.create(task)
    return task


def _with_spec_of(service: Service, task: Task) -> Service:
    """Return the service with the task's spec. So a restart does not bring a paused update to further groups."""
    return replace(service, spec=replace(service.spec, task=task.spec), spec_version=task.spec_version)


def _restart_time(tx: Transaction, service: Service, task: Task, main: Task, now: int) -> int:
    """Return when (ns) an ended sidecar may be replaced."""
    if not ended_by_itself(task):
        # An agent stops the sidecars of a main task that ends, and may report the main task's end later.
        return (task.meta.updated_at or now) + stop_limit(main)
    earliest = delay_end(tx, service, task, now) if task.desired_state is TaskState.READY else now
    return max(earliest, backoff_end(tx, service, task, now))


def _must_wait(service: Service, main: Task) -> bool:
    """Return whether a sidecar must not start yet. The agent itself waits until the main container has started."""
    if main.desired_state is TaskState.READY or service.wait_reason:
        return True
    healthy = (main.service_name.lower(), DependencyCondition.SERVICE_HEALTHY)
    needs_health = any((item.service.lower(), item.condition) == healthy for item in service.spec.depends_on)
    return needs_health and main.status.state is not TaskState.RUNNING
