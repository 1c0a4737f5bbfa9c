"""Keeps a record of each path that services mount, and stores what follows from the nodes' reports."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from core.ids import IdSource
from core.model import HostPath, HostPathSpec, Node, Service, Task, TaskSpec, TaskState
from manager.orchestrator.moves import move_if_needed
from manager.rules.nodes import node_changed
from manager.rules.paths import changed_paths, tasks_using, users_of
from manager.state.store import Event, Transaction
from manager.state.store.kinds import paths_in
from manager.state.worklist import Worklist
from manager.storage.paths.homes import decide

MAX_PATHS = 20
"""The maximum number of paths that one step checks. A check reads all nodes."""


class PathKeeper:
    """Implements `manager.state.controller_runner.Controller`."""

    def __init__(self, ids: IdSource) -> None:
        self._ids = ids
        self._names: Worklist[str] = Worklist()

    def start(self, tx: Transaction, now: int) -> int | None:
        self._add(service.spec.task for service in tx.services())
        self._names.extend(path.spec.name for path in tx.all(HostPath))
        return now if self._names else None

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            self._observe(tx, event)
        if any(map(node_changed, events)):
            self._names.extend(path.spec.name for path in tx.all(HostPath) if path.since)
        for _ in range(min(len(self._names), MAX_PATHS)):
            self._process(tx, self._names.pop(), now)
        return now if self._names else None

    def _add(self, specs: Iterable[TaskSpec]) -> None:
        self._names.extend(name for spec in specs for name in paths_in(spec))

    def _observe(self, tx: Transaction, event: Event) -> None:
        item, old = event.object, event.old
        if isinstance(item, Task):
            if item.spec.container.mounts and item.status.state is TaskState.RUNNING:
                self._add([item.spec])
        elif isinstance(item, Service):
            self._add(service.spec.task for service in (item, old) if isinstance(service, Service))
        elif isinstance(item, HostPath):
            self._names.add(item.spec.name)
        elif isinstance(item, Node):
            self._names.extend(path.spec.name for path in changed_paths(tx, event))

    def _process(self, tx: Transaction, name: str, now: int) -> None:
        stored, uses = tx.named(HostPath, name), users_of(tx, name)
        if stored is None:
            if uses:
                tx.create(HostPath(self._ids(), spec=HostPathSpec(name), since=now))
                self._names.add(name)
            return
        if not uses and not stored.is_home:
            tx.delete(HostPath, stored.id)
            return
        if uses:
            path = decide(tx, replace(stored, since=stored.since or now), uses)
        else:
            path = replace(stored, since=0, is_checked=False, is_complete=False)
        if path != stored:
            tx.update(path)
            self._names.add(name)  # with a new or a lost home, other services count as users
        for use in uses:
            for task in () if use.is_global else tasks_using(tx, [use]):
                current = tx.task(task.id)
                if current is not None:
                    move_if_needed(tx, current, self._ids, now)
