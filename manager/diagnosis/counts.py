"""The task counts that `service ls` shows."""

from typing import NamedTuple

from core.model import Node, Service, ServiceMode, Task, TaskState
from manager.diagnosis.placement import is_on_down_node, is_prepared_beside
from manager.rules.clients import has_active_version, is_switching
from manager.rules.sidecars import is_sidecar, main_of
from manager.rules.tasks import counts_as_running, is_wanted, iteration_of, replicas_of
from manager.state.store import Commit, Event, EventKind, Store, View


class TaskCounts(NamedTuple):
    running: int
    desired: int
    """The number of tasks that should run. For a replicated job, this is the number of tasks that may run at a time;
    for a global job, the number of tasks that have not completed; for a cron job between its runs, 0."""
    completed: int = 0
    """The number of completed tasks in the present run of a job."""


def count_tasks(view: View, service: Service) -> TaskCounts:
    return _count_sidecar(view, service) if is_sidecar(service) else _count_own(view, service)


def _count_sidecar(view: View, service: Service) -> TaskCounts:
    """Count the sidecar's running tasks. The other numbers are those of its main service."""
    running = _running(view, [task for task in view.tasks_of_service(service.id) if is_wanted(task)])
    main = main_of(view, service)
    return (_count_own(view, main) if main is not None else TaskCounts(0, 0))._replace(running=running)


def _count_own(view: View, service: Service) -> TaskCounts:
    tasks = view.tasks_of_service(service.id)
    if service.is_stopped:
        return TaskCounts(_running(view, list(filter(is_wanted, tasks))), 0)
    if service.spec.mode.is_job:
        return _count_job(view, service, [task for task in tasks if task.job_iteration == iteration_of(service)])
    wanted = [task for task in tasks if is_wanted(task)]
    if is_switching(service):
        wanted = [task for task in wanted if has_active_version(service, task)]
    desired = replicas_of(service)
    if service.spec.mode is ServiceMode.GLOBAL:
        desired = sum(not (is_on_down_node(view, task) or is_prepared_beside(view, task)) for task in wanted)
    return TaskCounts(_running(view, wanted), desired)


def _count_job(view: View, service: Service, tasks: list[Task]) -> TaskCounts:
    completed = sum(task.status.state is TaskState.COMPLETE for task in tasks)
    unfinished = [task for task in tasks if is_wanted(task) and task.status.state is not TaskState.COMPLETE]
    desired = len(unfinished) if service.spec.mode is ServiceMode.GLOBAL_JOB else service.spec.concurrency
    if service.cron is not None and not service.cron.is_running:
        desired = 0
    return TaskCounts(_running(view, unfinished), desired, completed)


def _running(view: View, tasks: list[Task]) -> int:
    return sum(counts_as_running(view, task) for task in tasks)


class KnownCounts:
    """A cache of the counts. A change of a service, its tasks or their nodes invalidates the service's counts."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._known: dict[str, TaskCounts] = {}
        store.watch(self._invalidate)

    def of(self, service: Service) -> TaskCounts:
        found = self._known.get(service.id)
        if found is None:
            found = count_tasks(self._store, service)
            if not is_sidecar(service):  # its counts also depend on another service
                self._known[service.id] = found
        return found

    def _invalidate(self, commit: Commit) -> None:
        if commit.restored:
            self._known.clear()
        for event in commit.events:
            if isinstance(event.object, Task):
                self._known.pop(event.object.service_id, None)
            elif isinstance(event.object, Service):
                self._known.pop(event.object.id, None)
            elif isinstance(event.object, Node) and not _keeps_state(event):
                for task in self._store.tasks_of_node(event.object.id):
                    self._known.pop(task.service_id, None)


def _keeps_state(event: Event) -> bool:
    kind, new, old = event
    is_update = kind is EventKind.UPDATE
    return is_update and isinstance(old, Node) and isinstance(new, Node) and old.status.state is new.status.state
