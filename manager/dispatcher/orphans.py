"""Marks tasks as ORPHANED and releases addresses of standalone containers if their node is down for a day."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from core.clock import SECOND
from core.model import AttachedContainer, Node, NodeState, Task, TaskState
from manager.rules.bindings import must_be_replaced
from manager.rules.cluster_time import deletion_time
from manager.state.store import Event, EventKind, Transaction
from manager.state.worklist import Timers

LIMIT = 24 * 3600 * SECOND
"""How long (ns) a node must be down before its tasks are marked."""
MAX_WRITES = 200
"""The maximum number of writes in one step."""


class Orphans:
    """Implements `manager.state.controller_runner.Controller`.

    A task that waits for the node because of its volume is not marked. After a change of leader,
    `LIMIT` is counted from the last change of the node object.
    """

    def __init__(self) -> None:
        self._down: Timers[str] = Timers()
        """When to mark the tasks of each node that is down."""

    def start(self, tx: Transaction, now: int) -> int | None:
        for node in tx.nodes():
            if node.status.state is NodeState.DOWN:
                self._down.set(node.id, deletion_time(tx, min(node.meta.updated_at, now), LIMIT))
        return self._down.next

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            if isinstance(event.object, Node):
                self._observe(event, event.object, now)
                if event.kind is EventKind.DELETE:
                    _forget_containers(tx, event.object.id)
        left = MAX_WRITES
        for node_id in self._down.take_due(now):
            if left < 0:
                self._down.set(node_id, now)
                continue
            tasks = [task for task in tx.tasks_of_node(node_id) if _may_still_run(task) and must_be_replaced(tx, task)]
            _orphan(tx, tasks[:left], now)
            left -= len(tasks)
            _forget_containers(tx, node_id)
            if left < 0:
                self._down.set(node_id, now)
        return self._down.next

    def _observe(self, event: Event, node: Node, now: int) -> None:
        if event.kind is EventKind.DELETE or node.status.state is not NodeState.DOWN:
            self._down.clear(node.id)
        elif not (isinstance(event.old, Node) and event.old.status.state is NodeState.DOWN):
            self._down.set(node.id, now + LIMIT)


def _may_still_run(task: Task) -> bool:
    return TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING


def _orphan(tx: Transaction, tasks: Iterable[Task], now: int) -> None:
    for task in tasks:
        status = replace(
            task.status, timestamp=now, state=TaskState.ORPHANED, message="its node has been down for a day"
        )
        tx.update(replace(task, status=status))


def _forget_containers(tx: Transaction, node_id: str) -> None:
    """Release the addresses of the node's containers that belong to no service.

    If the node comes back, it requests the same addresses again.
    """
    for container in tx.attached_containers_of_node(node_id):
        tx.delete(AttachedContainer, container.id)
