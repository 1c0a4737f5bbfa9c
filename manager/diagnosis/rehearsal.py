"""Lets the orchestrator and the scheduler react to the loss of nodes, on a copy of the store."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace

from core.ids import IdSource
from core.model import Node, NodeState, Task, TaskState, TaskStatus
from manager.orchestrator.moves import move_if_needed
from manager.rules.tasks import example_task, is_live
from manager.scheduler import Scheduler
from manager.state.controller_runner import Controller
from manager.state.store import Event, EventKind, Transaction
from manager.storage.placement import DataPlacement
from manager.workloads.sidecars import SidecarOrchestrator


class Rehearsal:
    """All losses share one scheduler, because a new one would read every task. Addresses are not allocated."""

    def __init__(self, tx: Transaction, ids: IdSource, now: int) -> None:
        self._tx, self._ids, self._now = tx, ids, now
        self._scheduler = Scheduler(lambda node_id: False, storage=DataPlacement(ids))
        self._sidecars = SidecarOrchestrator(ids)
        self._unseen: list[Event] = []
        """The events that undo the last loss for the scheduler."""
        self._sidecars.start(tx, now)
        self._run(self._sidecars, ())
        self._scheduler.start(tx, now)
        self._run(self._scheduler, ())

    @contextmanager
    def without(self, nodes: Sequence[Node], has_quorum: bool) -> Iterator[None]:
        """Give the copy the state after the nodes' loss during the block. Without a quorum, no task is replaced."""
        tx, begin = self._tx, self._tx.mark
        for node in nodes:
            tx.change(node, status=replace(node.status, state=NodeState.DOWN))
        if has_quorum:
            self._replace_tasks(nodes, begin)
        yield
        if has_quorum:
            self._unseen = self._undone(begin)
        else:
            tx.rollback(begin)

    def _replace_tasks(self, nodes: Sequence[Node], begin: int) -> None:
        tx = self._tx
        lost = (task for node in nodes for task in tx.tasks_of_node(node.id))
        for task in [task for task in lost if is_live(task) and task.slot and task.main is None]:
            move_if_needed(tx, task, self._ids, self._now)
        self._run(self._sidecars, tx.events_since(begin))
        for kind, item, _ in tx.events_since(begin):
            if kind is EventKind.CREATE and (new := tx.task(item.id)) and (service := tx.service(new.service_id)):
                tx.change(new, status=TaskStatus(self._now, TaskState.PENDING), ports=example_task(service).ports)
        self._run(self._scheduler, [*self._unseen, *tx.events_since(begin)])

    def _undone(self, begin: int) -> list[Event]:
        """Roll back, and return events that describe this. A task is deleted first, because its state goes back."""
        last = {(type(event.object), event.object.id): event.object for event in self._tx.events_since(begin)}
        self._tx.rollback(begin)
        events = []
        for (kind, key), item in last.items():
            if (old := self._tx.get(kind, key)) is None or kind is Task:
                events.append(Event(EventKind.DELETE, item, item))
            if old is not None:
                events.append(Event(EventKind.UPDATE, old, old))
        return events

    def _run(self, controller: Controller, events: Sequence[Event]) -> None:
        while controller.step(self._tx, events, self._now) == self._now:
            events = ()
