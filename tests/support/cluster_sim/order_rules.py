"""Checks that ordered services start upwards, and are updated downwards."""

from core.model import Service, Task, TaskState, UpdateState
from manager.rules.tasks import is_dirty
from manager.rules.update_order import is_ordered
from manager.state.store import Commit, Event, Store
from tests.support.cluster_sim.log_rules import is_live
from tests.support.cluster_sim.updates import replacements


class OrderRules:
    """Checks every log entry that `store` applies. A service must not get or lose its label."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._ran: set[tuple[str, int]] = set()
        """The services and slots in which a task has run."""
        store.watch(self._read)

    def _read(self, commit: Commit) -> None:
        events = [event for event in commit.events if isinstance(event.object, Task)]
        for service_id in {event.object.service_id for event in events}:
            service = self._store.service(service_id)
            if service is not None and is_ordered(service.spec):
                self._check_starts([event.object for event in events if event.object.service_id == service_id])
                self._check_update(service, events)

    def _check_starts(self, tasks: list[Task]) -> None:
        self._ran |= {(task.service_id, task.slot) for task in tasks if task.status.state is TaskState.RUNNING}
        for task in tasks:
            is_early = task.node_id and task.slot > 1 and (task.service_id, task.slot - 1) not in self._ran
            assert not is_early, f"slot {task.slot} of {task.service_id} started before the slot before it ran"

    def _check_update(self, service: Service, events: list[Event]) -> None:
        if service.update_status is None or service.update_status.state is not UpdateState.UPDATING:
            return
        tasks = filter(is_live, self._store.tasks_of_service(service.id))
        last = {task.slot: task for task in sorted(tasks, key=lambda task: task.id)}
        left = [slot for slot, task in last.items() if is_dirty(self._store, task, service)]
        for made, replaced in replacements(self._store, service, events):
            is_early = all(task.status.state is TaskState.RUNNING for task in replaced) and made.slot < max([0, *left])
            assert not is_early, f"slot {made.slot} of {service.id} was updated before slot {max(left)}"
