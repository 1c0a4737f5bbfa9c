"""Finds the migrations that must run again, because their data was restored, adopted or forgotten since."""

from collections.abc import Iterator

from core.model import DependencyCondition, Service, Task, TaskState, Volume
from core.settings.labels import STACK
from manager.finding import Code, Finding, Severity
from manager.orchestrator.start_conditions import has_completed
from manager.rules.bindings import bindings_of, size_of
from manager.rules.releases import services_of
from manager.rules.sidecars import is_sidecar
from manager.rules.stopped import is_stopped
from manager.rules.tasks import is_live
from manager.state.store import View


def replaced_volumes(view: View, service: Service) -> tuple[str, ...]:
    """Return the names of the volumes that got other data after a stack's one-shot service had completed."""
    if STACK not in service.spec.labels or service.cron is not None or is_sidecar(service) or is_stopped(view, service):
        return ()
    tasks = list(view.tasks_of_service(service.id))
    if any(map(is_live, tasks)) or not has_completed(view, service):
        return ()
    ended_at = max((_end_of(task) for task in tasks if task.status.state is TaskState.COMPLETE), default=0)
    volumes = _data_of(view, service) if ended_at else ()
    return tuple(sorted({item.spec.name for item in volumes if max(item.restored_at, item.replaced_at) >= ended_at}))


def _end_of(task: Task) -> int:
    """Return when (ns) the task has ended. Its node's clock may be wrong, and the leader may have written it later."""
    return max(task.meta.created_at, min(task.status.timestamp, task.meta.updated_at))


def _data_of(view: View, service: Service) -> list[Volume]:
    """Return the volumes of the service and of those that it depends on, directly or through others.

    A migration that names no data may still reach a database of its stack, so it gets all of the stack's volumes.
    """
    users = [service]
    for user in users:
        needed = (view.service_by_name(dependency.service) for dependency in user.spec.depends_on)
        users += [other for other in needed if other is not None and other not in users]
    volumes = [volume for user in users for volume in _volumes_of(view, user)]
    if volumes or not is_awaited(view, service):
        return volumes
    stack = services_of(view, service.spec.labels[STACK])
    return [volume for user in stack.values() for volume in _volumes_of(view, user)]


def _volumes_of(view: View, service: Service) -> Iterator[Volume]:
    for slot in range(1, max(size_of(view, service), 1) + 1):
        bindings = bindings_of(view, service, slot)
        yield from (binding.volume for binding in bindings if binding.volume is not None)
        if not any(binding.mounted.is_per_slot for binding in bindings):
            return


def is_awaited(view: View, service: Service) -> bool:
    """Return whether another service of its stack waits for the service's completion."""
    others = services_of(view, service.spec.labels.get(STACK, "")).values()
    return any(service.spec.name in awaited_by(other) for other in others)


def awaited_by(service: Service) -> set[str]:
    """Return the names of the services whose completion this one depends on."""
    completed = DependencyCondition.SERVICE_COMPLETED_SUCCESSFULLY
    return {item.service for item in service.spec.depends_on if item.condition is completed}


def of_replaced_data(view: View, service: Service) -> Iterator[Finding]:
    if names := replaced_volumes(view, service):
        message = f"{service.spec.name} has not run since the data of {', '.join(names)} was replaced"
        remedy = "if it is a migration, the data may lack its changes. The next deployment runs it"
        yield Finding(Code.NOT_RESTARTED, Severity.WARNING, message, remedy)
