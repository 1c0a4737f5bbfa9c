"""Ends the tasks of stopped services, each after those of the stopped services that depend on it."""

from collections.abc import Iterator, Sequence

from core.clock import SECOND
from core.model import Service, Task
from core.settings.labels import STACK
from core.settings.stops import StopReason
from manager.orchestrator.restart import is_stopping
from manager.rules.releases import services_of
from manager.rules.sidecars import members_of, tasks_beside
from manager.rules.stopped import with_dependencies
from manager.rules.tasks import is_dead, is_live
from manager.state.store import Event, Transaction, View
from manager.state.worklist import Timers, Worklist
from manager.stops.gate import stop

MAX_WRITES = 200
"""A step ends after this number of writes."""
_PERIOD = SECOND
"""The time (ns) between two checks of a stack in which a service waits for its dependents."""


class StopOrder:
    """Implements `manager.state.controller_runner.Controller`."""

    def __init__(self) -> None:
        self._stacks: Worklist[str] = Worklist()
        self._timers: Timers[str] = Timers()

    def start(self, tx: Transaction, now: int) -> int | None:
        for service in tx.services():
            self._add(service)
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for _, item, old in events:
            if isinstance(item, Service):
                self._add(item)
            elif isinstance(item, Task) and (old is None or is_dead(item)):
                self._add(tx.service(item.service_id))
        self._stacks.extend(self._timers.take_due(now))
        begin = tx.mark
        while self._stacks:
            stack = self._stacks.pop()
            for task in self._due_tasks(tx, stack, now):
                if tx.is_full or tx.mark - begin >= MAX_WRITES:
                    self._stacks.add(stack)
                    return now
                for member in (task, *tasks_beside(tx, task)):
                    stop(tx, member, StopReason.SERVICE_STOPPED)
        return self._timers.next

    def _add(self, service: Service | None) -> None:
        if service is not None and service.is_stopped:
            self._stacks.add(service.spec.labels.get(STACK, ""))

    def _due_tasks(self, view: View, stack: str, now: int) -> Iterator[Task]:
        """Yield the tasks that may stop now, and plan a check for the others. A cycle of services stops at once."""
        services = services_of(view, stack)
        busy = {name: item for name, item in services.items() if item.is_stopped and _is_busy(view, item, now)}
        needs = {name: with_dependencies(view, [service]) for name, service in busy.items()}
        for name, service in busy.items():
            if any(name in needs[other] and other not in needs[name] for other in busy):
                self._timers.set(stack, now + _PERIOD)
            else:
                yield from list(filter(is_live, view.tasks_of_service(service.id)))


def _is_busy(view: View, service: Service, now: int) -> bool:
    tasks = (task for member in members_of(view, service) for task in view.tasks_of_service(member.id))
    return any(is_live(task) or is_stopping(view, task, now) for task in tasks)
