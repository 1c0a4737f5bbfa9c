"""Rejects tasks whose nodes no longer satisfy the tasks' constraints or reservations."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

from core.ids import IdSource
from core.model import Node, Resources, ServiceMode, Task, TaskState, Team
from manager.orchestrator.moves import moves_start_first
from manager.orchestrator.restart import replace_task
from manager.queries.encryption import can_encrypt, uses_encrypted_network
from manager.queries.members import quorum_of
from manager.queries.nodes import is_usable
from manager.queries.sidecars import main_task_of
from manager.queries.tasks import (
    LOST_ENCRYPTION,
    LOST_RESOURCES,
    UNMET_CONSTRAINTS,
    holds_slot,
    in_order,
    is_dirty,
    is_live,
    satisfies,
    service_for,
)
from manager.queries.teams import is_open_to
from manager.queries.waits import runs_to_its_end
from manager.state.store import Event, EventKind, Transaction
from manager.state.worklist import Worklist

MAX_CHECKS = 1_000
"""A step ends when it has checked at least this number of tasks."""


class ConstraintEnforcer:
    """Implements `manager.state.controller_runner.Controller`.

    Tasks are set to REJECTED if their node no longer satisfies their constraints or reservations, or can no longer
    encrypt their networks. The restart policy determines whether they are replaced. Tasks on paused and drained nodes
    are not checked. Unmet constraints let a job finish, and move a replicated task as an update does.
    """

    def __init__(self, ids: IdSource) -> None:
        self._ids = ids
        self._nodes: Worklist[str] = Worklist()

    def start(self, tx: Transaction, now: int) -> int | None:
        self._nodes.extend(node.id for node in tx.nodes())
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            if isinstance(event.object, Node) and event.kind is EventKind.UPDATE:
                self._nodes.add(event.object.id)
            elif isinstance(event.object, Team):
                self.start(tx, now)
        checks = 0
        while self._nodes:
            if checks >= MAX_CHECKS:
                return now
            checks += self._check_node(tx, self._nodes.pop(), now)
        return None

    def _check_node(self, tx: Transaction, node_id: str, now: int) -> int:
        """Reject tasks that the node may no longer run. Return the number of checked tasks."""
        node = tx.node(node_id)
        if node is None or not is_usable(node):
            return 0
        free = _FreeResources(node.description.resources if node.description else Resources())
        tasks = [task for task in tx.tasks_of_node(node_id) if is_live(task)]
        for task in in_order(tasks):
            if task.status.state < TaskState.ASSIGNED:
                continue
            if not is_open_to(tx, task.service_name, node):
                _reject(tx, task, UNMET_CONSTRAINTS, now)
            elif not _is_allowed(tx, node, task):
                _move(tx, task, self._ids, now)
            elif not can_encrypt(node) and uses_encrypted_network(tx, task):
                _reject(tx, task, LOST_ENCRYPTION, now)
            elif not free.reserve(task):
                _reject(tx, task, LOST_RESOURCES, now)
        return len(tasks)


class _FreeResources:
    """The unreserved part of a node's resources."""

    def __init__(self, resources: Resources) -> None:
        self._nano_cpus = resources.nano_cpus
        self._memory_bytes = resources.memory_bytes
        self._named = {item for item in resources.generic if item.id}
        self._counted: Counter[str] = Counter()
        for item in resources.generic:
            self._counted[item.kind] += item.value

    def reserve(self, task: Task) -> bool:
        """Reserve the task's resources, and return whether they were available."""
        if task.spec.resources is None and not task.generic:
            return True
        asked = _reservations(task)
        named = {item for item in task.generic if item.id}
        counted = [item for item in task.generic if not item.id]
        if asked.nano_cpus > self._nano_cpus or asked.memory_bytes > self._memory_bytes:
            return False
        if not named <= self._named or any(item.value > self._counted[item.kind] for item in counted):
            return False
        self._nano_cpus -= asked.nano_cpus
        self._memory_bytes -= asked.memory_bytes
        self._named -= named
        for item in counted:
            self._counted[item.kind] -= item.value
        return True


def _is_allowed(tx: Transaction, node: Node, task: Task) -> bool:
    """Return whether the node satisfies the current constraints of the task's service.

    A run of a cron job keeps its constraints, because a deployment must not stop it.
    """
    if task.scheduled_at:
        return satisfies(node, task.spec)
    service = tx.service(task.service_id)
    return service is None or satisfies(node, service_for(service, task).spec.task)


def _reservations(task: Task) -> Resources:
    resources = task.spec.resources
    return resources.reservations if resources and resources.reservations else Resources()


def _move(tx: Transaction, task: Task, ids: IdSource, now: int) -> None:
    """Take a task from a node that does not meet its constraints, as an update would. A sidecar moves its group."""
    main = main_task_of(tx, tx.task(task.id) or task)
    service = tx.service(main.service_id)
    if service is None or not holds_slot(main) or runs_to_its_end(tx, main):
        return
    if quorum_of(service) and is_dirty(tx, main, service):
        return  # the update replaces the members in turn
    if service.spec.mode is not ServiceMode.REPLICATED:
        _reject(tx, main, UNMET_CONSTRAINTS, now)
    elif main.id == task.id and moves_start_first(tx, main):
        tx.change(main, is_leaving=True)
    else:
        replace_task(tx, service, main, ids, now)


def _reject(tx: Transaction, task: Task, reason: str, now: int) -> None:
    """Reject the task. For a sidecar, reject its main task, so that the whole group moves."""
    task = main_task_of(tx, tx.task(task.id) or task)
    if not is_live(task):
        return
    status = replace(task.status, timestamp=now, state=TaskState.REJECTED, message=reason, err=reason)
    tx.update(replace(task, status=status))
