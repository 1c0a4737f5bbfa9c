"""Takes the clients from tasks on nodes that are down, as long as other tasks of their service can serve them.

A service's last tasks keep their clients, because their containers may well run.
"""

from collections.abc import Sequence

from core.model import Node, NodeState, Task, TaskState
from manager.queries.conditions import serves
from manager.queries.nodes import node_changed
from manager.queries.sidecars import main_task_of
from manager.queries.tasks import is_live
from manager.state.store import Event, Transaction, View
from manager.state.worklist import Worklist

MAX_WRITES = 200
"""The maximum number of writes in one step."""


class Bypasses:
    """Implements `manager.state.controller_runner.Controller`. It maintains `Task.is_bypassed`."""

    def __init__(self) -> None:
        self._services: Worklist[str] = Worklist()
        self._stranded: dict[str, set[str]] = {}
        """Maps service ids to the ids of their tasks that are bypassed, or run on a node that is down."""

    def start(self, tx: Transaction, now: int) -> int | None:
        down = {node.id for node in tx.nodes() if _is_down(node)}
        for task in tx.tasks():
            if task.is_bypassed or task.node_id in down:
                self._note(tx, task)
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            item = event.object
            if isinstance(item, Task):
                self._note(tx, main_task_of(tx, item))
            elif isinstance(item, Node) and node_changed(event):
                for task in tx.tasks_of_node(item.id):
                    self._note(tx, task)
        limit = tx.mark + MAX_WRITES
        while self._services:
            if tx.is_full or tx.mark >= limit:
                return now
            self._process(tx, self._services.pop(), limit)
        return None

    def _note(self, view: View, task: Task) -> None:
        if task.is_bypassed or _is_stranded(view, task):
            self._stranded.setdefault(task.service_id, set()).add(task.id)
        if task.service_id in self._stranded:
            self._services.add(task.service_id)

    def _process(self, tx: Transaction, service_id: str, limit: int) -> None:
        task_ids = self._stranded.pop(service_id, set())
        tasks = [task for task in map(tx.task, sorted(task_ids)) if task is not None and is_live(task)]
        versions = {task.is_on_trial for task in tasks}
        served = {is_on_trial for is_on_trial in versions if _has_healthy_task(tx, service_id, is_on_trial)}
        for task in tasks:
            is_stranded = _is_stranded(tx, task)
            is_bypassed = is_stranded and task.is_on_trial in served
            is_postponed = task.is_bypassed != is_bypassed and tx.mark >= limit
            if is_postponed:
                self._services.add(service_id)
            elif task.is_bypassed != is_bypassed:
                tx.change(task, is_bypassed=is_bypassed)
            if is_stranded or is_postponed:
                self._stranded.setdefault(service_id, set()).add(task.id)


def _is_down(node: Node | None) -> bool:
    """Return false for a node that an earlier version has marked as down: its tasks get no clients in any case."""
    return node is not None and node.status.state is NodeState.DOWN and node.status.down_since > 0


def _is_stranded(view: View, task: Task) -> bool:
    return task.status.state is TaskState.RUNNING and is_live(task) and _is_down(view.node(task.node_id))


def _has_healthy_task(view: View, service_id: str, is_on_trial: bool) -> bool:
    return any(task.is_on_trial == is_on_trial and serves(view, task) for task in view.tasks_of_service(service_id))
