"""Checks that the tasks of a new service start only after the services on which it depends."""

from collections import defaultdict

from core.model import DependencyCondition, Service, ServiceDependency, ServiceMode, Task, TaskState
from manager.state.store import Commit, Slot, Store, slot_of


class StartRules:
    """Checks every log entry that `store` applies."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._ran: set[str] = set()
        """The names of services with a task that has run."""
        self._completed: dict[str, set[tuple[int | None, Slot]]] = defaultdict(set)
        """Maps service names to the job iterations and slots in which a task has ended with exit code 0. The store may
        no longer contain these tasks."""
        self._started: set[str] = set()
        """The ids of services whose wait has rightly ended, or with a task that has left the state NEW. The end of the
        wait is final, even if a dependency runs again before the first task is created."""
        store.watch(self._read)

    def _read(self, commit: Commit) -> None:
        tasks = [event.object for event in commit.events if isinstance(event.object, Task)]
        for task in tasks:
            if task.status.state in (TaskState.RUNNING, TaskState.COMPLETE):
                self._ran.add(task.service_name)
            if task.status.state is TaskState.COMPLETE:
                self._completed[task.service_name].add((task.job_iteration, slot_of(task)))
        for item in (event.object for event in commit.events):
            has_stopped_waiting = isinstance(item, Service) and not item.wait_reason
            if has_stopped_waiting and not self._unfulfilled(item):
                self._started.add(item.id)
        for task in tasks:
            service = self._store.service(task.service_id)
            is_placed = TaskState.NEW < task.status.state <= TaskState.RUNNING
            if is_placed and service is not None and service.id not in self._started:
                self._started.add(service.id)
                assert not self._unfulfilled(service), (
                    f"{service.spec.name} started too early: {self._unfulfilled(service)}"
                )

    def _unfulfilled(self, service: Service) -> list[ServiceDependency]:
        return [item for item in service.spec.depends_on if item.required and not self._is_fulfilled(item)]

    def _is_fulfilled(self, dependency: ServiceDependency) -> bool:
        if dependency.condition is not DependencyCondition.SERVICE_COMPLETED_SUCCESSFULLY:
            return dependency.service in self._ran
        completed, service = self._completed[dependency.service], self._store.service_by_name(dependency.service)
        if service is None or service.spec.mode is not ServiceMode.REPLICATED_JOB:
            return bool(completed)
        present = service.job_status.iteration if service.job_status else 0
        return sum(iteration == present for iteration, _ in completed) == service.spec.total_completions
