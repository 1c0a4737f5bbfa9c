"""Takes the clients from tasks on nodes that are down or impaired, while other tasks of their service can serve.

A service's last tasks keep their clients, because their containers may well run. So does a task with its own
data on an impaired node, because no other replica has this data.
"""

from collections.abc import Sequence
from functools import cache, partial

from core.model import Node, NodeState, Task, TaskState
from manager.rules.conditions import serves
from manager.rules.impairments import impairment_of, reaches_nobody
from manager.rules.last_servers import is_avoided
from manager.rules.nodes import node_changed
from manager.rules.sidecars import main_task_of
from manager.rules.tasks import is_live
from manager.rules.update_order import has_local_data
from manager.state.store import Event, Transaction, View
from manager.state.worklist import Worklist

MAX_WRITES = 200
"""The maximum number of writes in one step."""


class Bypasses:
    """Implements `manager.state.controller_runner.Controller`. It maintains `Task.is_bypassed`."""

    def __init__(self) -> None:
        self._services: Worklist[str] = Worklist()
        self._stranded: dict[str, set[str]] = {}
        """Maps service ids to the ids of their tasks that are bypassed, or run on a node that is down or avoided."""
        self._impaired: set[str] = set()
        self._avoided: set[str] = set()
        """The ids of those impaired nodes that clients avoid."""

    def start(self, tx: Transaction, now: int) -> int | None:
        self._impaired = {node.id for node in tx.nodes() if impairment_of(node)}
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
                (self._impaired.add if impairment_of(tx.node(item.id)) else self._impaired.discard)(item.id)
                for task in tx.tasks_of_node(item.id):
                    self._note(tx, task)
        self._update_avoided(tx)
        limit = tx.mark + MAX_WRITES
        while self._services:
            if tx.is_full or tx.mark >= limit:
                return now
            self._process(tx, self._services.pop(), limit)
        return None

    def _update_avoided(self, view: View) -> None:
        before = self._avoided
        # Other nodes avoid one that they do not reach by themselves, and its own clients have only its tasks.
        nodes = {key: view.node(key) for key in self._impaired}
        self._avoided = {key for key, node in nodes.items() if not reaches_nobody(node) and is_avoided(view, node)}
        for node_id in sorted(before ^ self._avoided):
            for task in view.tasks_of_node(node_id):
                self._note(view, task)

    def _note(self, view: View, task: Task) -> None:
        if task.is_bypassed or self._is_stranded(view, task):
            self._stranded.setdefault(task.service_id, set()).add(task.id)
        if task.service_id in self._stranded:
            self._services.add(task.service_id)

    def _process(self, tx: Transaction, service_id: str, limit: int) -> None:
        task_ids = self._stranded.pop(service_id, set())
        tasks = [task for task in map(tx.task, sorted(task_ids)) if task is not None and is_live(task)]
        has_better_task = cache(partial(self._has_better_task, tx, service_id))
        for task in tasks:
            is_stranded = self._is_stranded(tx, task)
            is_bypassed = is_stranded and has_better_task(task.is_on_trial, _is_down(tx.node(task.node_id)))
            is_postponed = task.is_bypassed != is_bypassed and tx.mark >= limit
            if is_postponed:
                self._services.add(service_id)
            elif task.is_bypassed != is_bypassed:
                tx.change(task, is_bypassed=is_bypassed)
            if is_stranded or is_postponed:
                self._stranded.setdefault(service_id, set()).add(task.id)

    def _is_stranded(self, view: View, task: Task) -> bool:
        if task.status.state is not TaskState.RUNNING or not is_live(task):
            return False
        if _is_down(view.node(task.node_id)):
            return True
        return task.node_id in self._avoided and not has_local_data(view, task)

    def _has_better_task(self, view: View, service_id: str, is_on_trial: bool, is_down: bool) -> bool:
        """Return whether a task of this version serves on a better node. An impaired one beats one that is down."""
        tasks = (task for task in view.tasks_of_service(service_id) if is_down or task.node_id not in self._impaired)
        return any(task.is_on_trial == is_on_trial and serves(view, task) for task in tasks)


def _is_down(node: Node | None) -> bool:
    return node is not None and node.status.state is NodeState.DOWN
