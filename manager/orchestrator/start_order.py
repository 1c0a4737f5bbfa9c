"""Delays the tasks of a new service until the services in its `depends_on` are in the required states.

The tasks wait while `Service.wait_reason` is set. Once the reason is empty, only a start after a stop or a restore of
the cluster sets it again. So restarts, updates and scaling do not wait.
"""

from collections.abc import Sequence

from core.model import Service, Task, TaskState
from manager.orchestrator.start_conditions import awaited_dependencies, with_wait
from manager.rules.sidecars import main_task_of
from manager.state.store import Event, EventKind, Transaction
from manager.state.worklist import Worklist

MAX_WRITES = 200
"""The maximum number of writes in one step."""


class StartOrder:
    """Implements `manager.state.controller_runner.Controller`."""

    def __init__(self) -> None:
        self._waiting: dict[str, dict[str, None]] = {}
        """Maps a service's name in lower case to the ids of the services that wait for this service."""
        self._unchecked: Worklist[str] = Worklist()

    def start(self, tx: Transaction, now: int) -> int | None:
        for service in tx.services():
            self._add(tx, service)
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for event in events:
            self._observe(tx, event)
        begin = tx.mark
        while self._unchecked:
            if tx.is_full or tx.mark - begin >= MAX_WRITES:
                return now
            self._process(tx, self._unchecked.pop())
        return None

    def _observe(self, tx: Transaction, event: Event) -> None:
        item = event.object
        if isinstance(item, Service):
            if event.kind is not EventKind.DELETE:
                self._add(tx, item)
            self._check_dependents(item.spec.name)
        elif isinstance(item, Task) and item.status.state >= TaskState.STARTING:
            self._check_dependents(item.service_name)
            if item.main is not None:
                self._check_dependents(main_task_of(tx, item).service_name)

    def _add(self, tx: Transaction, service: Service) -> None:
        if service.wait_reason:
            self._unchecked.add(service.id)
            for dependency in awaited_dependencies(tx, service.spec, service.has_run):
                self._waiting.setdefault(dependency.service.lower(), {})[service.id] = None

    def _check_dependents(self, name: str) -> None:
        self._unchecked.extend(self._waiting.get(name.lower(), ()))

    def _process(self, tx: Transaction, service_id: str) -> None:
        service = tx.service(service_id)
        checked = with_wait(tx, service, service.has_run) if service and service.wait_reason else None
        if checked is None or not checked.wait_reason:
            self._waiting = {
                name: ids for name, waiting in self._waiting.items() if (ids := _without(waiting, service_id))
            }
        if checked is not None and checked != service:
            tx.update(checked)
            # Other services may wait for this service. Their wait reasons show whether this service also waits for
            # them, so check these services again.
            self._check_dependents(checked.spec.name)


def _without(ids: dict[str, None], removed: str) -> dict[str, None]:
    return {item: None for item in ids if item != removed}
