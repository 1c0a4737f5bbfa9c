"""Decides whether a new service has to wait for the services in its `depends_on`."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from core.model import (
    DependencyCondition,
    Service,
    ServiceDependency,
    ServiceMode,
    ServiceSpec,
    Task,
    TaskState,
)
from core.settings.service import settings_of
from manager.rules.conditions import RUNS, Condition, condition_of
from manager.rules.smoke_tests import as_tested
from manager.rules.stopped import is_stopped, start_command
from manager.rules.tasks import (
    ended_by_itself,
    is_dirty,
    is_interrupted_server,
    is_live,
    is_wanted,
    iteration_of,
    newest,
    replicas_of,
)
from manager.state.store import View

_GOALS = {
    DependencyCondition.SERVICE_STARTED: "to start",
    DependencyCondition.SERVICE_HEALTHY: "to be healthy",
    DependencyCondition.SERVICE_COMPLETED_SUCCESSFULLY: "to complete",
}
_DISABLED = ("NONE",)
"""The `test` of a disabled health check."""


def with_wait(view: View, service: Service, has_run: bool = False) -> Service:
    """Return the service with the reason why it has to wait, such as `waits for service db to be healthy`, if any.

    A dependency can have an obstacle that only a user can remove. For a required dependency, the reason includes the
    obstacle. An optional dependency with an obstacle is ignored. If the service `has_run` before a stop, all
    dependencies are optional, except for stopped ones.
    """
    spec = service.spec
    waits, blocked = [], []
    sidecar = settings_of(spec).sidecar
    for dependency in awaited_dependencies(view, spec, has_run):
        if sidecar is not None and dependency.service.lower() == sidecar.main.lower():
            continue  # each task waits for its own main task
        awaited = view.service_by_name(dependency.service)
        if awaited is not None and _is_fulfilled(view, awaited, dependency.condition):
            continue
        text = f"waits for service {dependency.service} {_GOALS[dependency.condition]}"
        obstacle = _obstacle(view, awaited, dependency, spec.name)
        if not obstacle:
            waits.append(text)
        elif dependency.required:
            blocked.append(f"{text}: {obstacle}")
    reason = next(iter((*blocked, *waits)), "")
    return replace(service, wait_reason=reason, is_blocked=bool(blocked))


def awaited_dependencies(view: View, spec: ServiceSpec, has_run: bool) -> Iterable[ServiceDependency]:
    return _after_stop(view, spec) if has_run else spec.depends_on


def _after_stop(view: View, spec: ServiceSpec) -> Iterator[ServiceDependency]:
    """Yield the dependencies for a start. A migration does not run again, so its own dependencies take its place."""
    queue = list(spec.depends_on)
    for dependency in queue:
        service = view.service_by_name(dependency.service)
        if service is None or service.spec.name == spec.name:
            continue
        if service.halted or dependency.condition is DependencyCondition.SERVICE_COMPLETED_SUCCESSFULLY:
            queue += [item for item in service.spec.depends_on if item not in queue]
        else:
            yield replace(dependency, required=dependency.required and is_stopped(view, service))


def _is_fulfilled(view: View, service: Service, condition: DependencyCondition) -> bool:
    if condition is DependencyCondition.SERVICE_COMPLETED_SUCCESSFULLY:
        return has_completed(view, service)
    may_be_unhealthy = condition is DependencyCondition.SERVICE_STARTED
    return any(_runs(view, task, may_be_unhealthy) for task in view.tasks_of_service(service.id))


def _runs(view: View, task: Task, may_be_unhealthy: bool) -> bool:
    """Return whether the task runs and is healthy. A health check delays the state RUNNING until the task is healthy.

    If `may_be_unhealthy` is true, also accept a completed task, and a task that is not healthy yet.
    """
    if condition_of(view, as_tested(task)) in (RUNS if may_be_unhealthy else (Condition.SERVING,)):
        return True
    if not may_be_unhealthy:
        return False
    check = task.spec.container.health_check
    is_checked = check is not None and bool(check.test) and check.test != _DISABLED
    return task.status.state is TaskState.COMPLETE or (
        is_checked and is_live(task) and task.status.state is TaskState.STARTING
    )


def has_completed(view: View, service: Service) -> bool:
    """Return whether a task of the service has ended with exit code 0. For a job, each slot needs such a task."""
    if not service.spec.mode.is_job:
        tasks = (task for task in view.tasks_of_service(service.id) if not is_interrupted_server(task))
        return any(task.status.state is TaskState.COMPLETE and not is_dirty(view, task, service) for task in tasks)
    if service.spec.mode is ServiceMode.REPLICATED_JOB and len(view.slots(service.id)) < service.spec.completions:
        return False
    slots = _slots(view, service)
    completed = sum(any(task.status.state is TaskState.COMPLETE for task in tasks) for tasks in slots)
    if service.spec.mode is ServiceMode.GLOBAL_JOB:
        return bool(slots) and completed == len(slots)
    return completed >= service.spec.completions


def _slots(view: View, service: Service) -> list[list[Task]]:
    """Return the tasks of each slot. For a job, include only tasks of the present run."""
    iteration = iteration_of(service)
    slots = ([task for task in tasks if task.job_iteration == iteration] for tasks in view.slots(service.id).values())
    return [tasks for tasks in slots if tasks]


def _obstacle(view: View, service: Service | None, dependency: ServiceDependency, waiting: str) -> str:
    """Return the obstacle that only a user can remove, if any. `waiting` is the name of the waiting service."""
    if service is None:
        return "there is no such service"
    name = service.spec.name
    if is_stopped(view, service):
        return f"{name} is stopped, so run {start_command(service)}"
    if _waits_for(view, service, waiting):
        return f"{name} itself waits for {waiting}, so remove one of the dependencies between them"
    check = service.spec.task.container.health_check
    if dependency.condition is DependencyCondition.SERVICE_HEALTHY and check is not None and check.test == _DISABLED:
        return f"the health check of {name} is disabled, so depend on service_started"
    if service.spec.mode is ServiceMode.REPLICATED and replicas_of(service) == 0:
        return f"{name} has 0 replicas, so run pyswarm service scale {name}=1"
    slots = _slots(view, service)
    ended = [tasks for tasks in slots if _is_given_up(tasks)]
    needs_all = service.spec.mode.is_job and dependency.condition is DependencyCondition.SERVICE_COMPLETED_SUCCESSFULLY
    if ended and (needs_all or len(ended) == len(slots)):
        last = newest(ended[0])
        cause = f": {last.status.err}" if last is not None and last.status.err else ""
        return f"the tasks of {name} have ended and are not restarted{cause}"
    return ""


def _is_given_up(tasks: Sequence[Task]) -> bool:
    """Return whether the slot's tasks have ended and the restart policy allows no new task."""
    last = newest(tasks)
    return last is not None and ended_by_itself(last) and not any(is_wanted(task) for task in tasks)


def _waits_for(view: View, service: Service, name: str) -> bool:
    """Return whether `service` waits for the service `name`, directly or through other services."""
    found = {service.id: service}
    queue = [service]
    while queue:
        item = queue.pop()
        for dependency in item.spec.depends_on if item.wait_reason else ():
            if dependency.service.lower() == name.lower():
                return True
            other = view.service_by_name(dependency.service)
            if other is not None and other.id not in found:
                found[other.id] = other
                queue.append(other)
    return False
