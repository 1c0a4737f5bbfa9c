"""Rejects tasks whose nodes no longer satisfy the tasks' constraints or reservations."""

from collections import Counter
from collections.abc import Sequence

from core.ids import IdSource
from core.model import Node, Resources, ServiceMode, Task, TaskState, Team
from core.settings.stops import StopReason
from manager.orchestrator.moves import move
from manager.orchestrator.retries import is_stuck
from manager.rules.encryption import can_encrypt, uses_encrypted_network
from manager.rules.nodes import is_usable
from manager.rules.sidecars import main_task_of
from manager.rules.tasks import (
    in_order,
    is_live,
    reserved_units,
)
from manager.state.store import Event, EventKind, Transaction, View
from manager.state.worklist import Worklist
from manager.stops.gate import reason_to_leave, reject
from manager.stops.guards import Wait
from manager.stops.postponed import Postponed

MAX_CHECKS = 1_000
"""A step ends when it has checked at least this number of tasks."""


class ConstraintEnforcer:
    """Implements `manager.state.controller_runner.Controller`.

    Tasks are set to REJECTED if their node no longer satisfies their constraints or reservations, or can no longer
    encrypt their networks. The restart policy determines whether they are replaced. Tasks on paused and drained nodes
    are not checked. Unmet constraints move a replicated task as an update does. A task that cannot start because its
    node hangs is rejected and excused.
    """

    def __init__(self, ids: IdSource) -> None:
        self._ids = ids
        self._nodes: Worklist[str] = Worklist()
        self._postponed: Postponed[str] = Postponed()

    def start(self, tx: Transaction, now: int) -> int | None:
        self._nodes.extend(node.id for node in tx.nodes())
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            if isinstance(event.object, Node) and event.kind is EventKind.UPDATE:
                self._nodes.add(event.object.id)
            elif isinstance(event.object, Team):
                self.start(tx, now)
        self._nodes.extend(self._postponed.take_due(tx, events))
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
            reason = _why_unsuitable(tx, node, task, free)
            main = main_task_of(tx, tx.task(task.id) or task)  # a sidecar takes its group along
            if reason and is_live(main) and (wait := self._remove(tx, main, reason, now)):
                self._postponed.add(main, node_id, wait)
        return len(tasks)

    def _remove(self, tx: Transaction, task: Task, reason: StopReason, now: int) -> Wait | None:
        service = tx.service(task.service_id)
        if reason is StopReason.CONSTRAINT and service is not None and service.spec.mode is ServiceMode.REPLICATED:
            return move(tx, service, task, reason, self._ids, now)
        if reason is StopReason.NODE_HANGS:
            task = tx.change(task, is_excused=True)
        return reject(tx, task, reason, now)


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
        units = reserved_units(task)
        named = {item for item in units if item.id}
        counted = [item for item in units if not item.id]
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


def _why_unsuitable(view: View, node: Node, task: Task, free: _FreeResources) -> StopReason | None:
    if reason := reason_to_leave(view, task):
        return reason
    if is_stuck(view, task):
        return StopReason.NODE_HANGS
    if not can_encrypt(node) and uses_encrypted_network(view, task):
        return StopReason.ENCRYPTION
    if not task.replaces and not free.reserve(task):
        return StopReason.RESOURCES
    return None


def _reservations(task: Task) -> Resources:
    resources = task.spec.resources
    return resources.reservations if resources and resources.reservations else Resources()
