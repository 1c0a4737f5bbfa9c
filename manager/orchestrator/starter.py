"""Starts tasks whose desired state is READY, after the restart delay (see manager.orchestrator.restart)."""

from collections.abc import Sequence
from dataclasses import replace

from core.ids import IdSource
from core.model import Node, NodeState, Service, Shortage, Task, TaskState
from core.settings.stops import StopReason
from manager.orchestrator.restart import start_time
from manager.rules.clients import is_switched
from manager.rules.sidecars import main_task_of, tasks_beside
from manager.rules.tasks import awaits_stop_of, holds_slot, is_live, is_wanted, neighbours, successor, target_state_of
from manager.rules.waits import may_still_run
from manager.scheduler.memory import task_limits_of
from manager.state.store import Event, EventKind, Transaction
from manager.state.worklist import Timers, Worklist
from manager.stops.gate import stop

MAX_WRITES = 200
"""The maximum number of writes in one step."""


class Starter:
    """Implements `manager.state.controller_runner.Controller`."""

    def __init__(self, ids: IdSource) -> None:
        self._ids = ids
        self._tasks: Worklist[str] = Worklist()
        self._timers: Timers[str] = Timers()

    def start(self, tx: Transaction, now: int) -> int | None:
        self._tasks.extend(task.id for task in tx.tasks() if _is_held(task))
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            self._observe(event, tx)
        self._tasks.extend(self._timers.take_due(now))
        begin = tx.mark
        while self._tasks:
            if tx.mark - begin >= MAX_WRITES:
                return now
            self._process(tx, self._tasks.pop(), now)
        return self._timers.next

    def _observe(self, event: Event, tx: Transaction) -> None:
        item = event.object
        if isinstance(item, Task):
            if event.kind is EventKind.DELETE or not holds_slot(item):
                self._timers.clear(item.id)
                self._check_successors(item, tx)
            elif _is_held(item):
                self._tasks.add(item.id)
        elif isinstance(event.old, Service) and is_switched(event.old):
            self._tasks.extend(task.id for task in tx.tasks_of_service(item.id) if _is_held(task))
        elif isinstance(item, Node) and (event.kind is EventKind.DELETE or item.status.state is NodeState.DOWN):
            for task in tx.tasks_of_node(item.id):
                self._check_successors(task, tx)

    def _check_successors(self, task: Task, tx: Transaction) -> None:
        """Recheck the slot's tasks with desired state READY, because they may have waited for `task` to stop."""
        task = main_task_of(tx, task)
        self._tasks.extend(other.id for other in neighbours(tx, task) if _is_held(other))

    def _process(self, tx: Transaction, task_id: str, now: int) -> None:
        task = tx.task(task_id)
        service = tx.service(task.service_id) if task is not None else None
        if task is None or service is None or not _is_held(task) or _has_predecessor(tx, task):
            self._timers.clear(task_id)
            return
        if _would_push_out_new_task(tx, service, task):
            return
        time = start_time(tx, service, task, now)
        if time > now:
            self._timers.set(task_id, time)
            return
        self._timers.clear(task_id)
        if _lacks_fixed_address(task):
            stop(tx, task, StopReason.NOT_NEEDED, removes=True)
            tx.create(replace(successor(service, task, self._ids, now), replaces=task.id))
        else:
            start_task(tx, service, task)


def start_task(tx: Transaction, service: Service, task: Task) -> None:
    """Let a task start whose desired state is READY."""
    tx.change(tx.task(task.id) or task, desired_state=target_state_of(service), replaces="")


def _would_push_out_new_task(tx: Transaction, service: Service, task: Task) -> bool:
    """Return whether the task restarts an old one while memory is short and the new tasks have the clients."""
    if task.is_on_trial or not is_switched(service):
        return False
    lacked_memory = task.failures is not None and task.failures.last.shortage == Shortage.MEMORY
    return lacked_memory or bool(task_limits_of(tx, task))


def _lacks_fixed_address(task: Task) -> bool:
    """Return whether the task was prepared while its predecessor had the address, which a container cannot add."""
    fixed = {network.network_id for network in task.spec.networks if network.address}
    allocated = {address.network_id for address in task.addresses}
    return bool(task.replaces) and task.status.state > TaskState.NEW and not fixed <= allocated


def _has_predecessor(tx: Transaction, task: Task) -> bool:
    """Return whether another task of the slot should still run, or has to end first however long this takes."""
    for other in neighbours(tx, task):
        if is_live(other) and awaits_stop_of(task, other):
            return True
        if task.replaces and not is_wanted(other) and may_still_run(tx, other):
            return True
        if not is_live(other) and _may_write(tx, other):
            return True
    return False


def _may_write(tx: Transaction, task: Task) -> bool:
    group = (task, *tasks_beside(tx, task))
    has_volume = any(not claim.is_shared for member in group for claim in member.volumes)
    return has_volume and any(may_still_run(tx, member) for member in group)


def _is_held(task: Task) -> bool:
    """manager.workloads.sidecars starts the sidecars."""
    return task.desired_state is TaskState.READY and holds_slot(task) and task.main is None
