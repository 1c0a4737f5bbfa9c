"""Finds the migrations that must run again, because their data was restored, adopted or forgotten since."""

from collections.abc import Iterator

from core.model import DependencyCondition, HostPath, Service, Task, TaskState, Volume
from core.settings.labels import STACK
from core.settings.one_offs import ONE_OFF
from core.settings.service import settings_of
from manager.finding import Code, Finding, Severity
from manager.orchestrator.start_conditions import has_completed
from manager.rules.bindings import bindings_of, size_of
from manager.rules.data import data_mounts, unbound_data
from manager.rules.members import quorum_of
from manager.rules.releases import services_of
from manager.rules.sidecars import is_sidecar
from manager.rules.stopped import is_stopped
from manager.rules.tasks import is_live
from manager.state.store import View


def replaced_volumes(view: View, service: Service) -> tuple[str, ...]:
    """Return the names of the volumes and folders that got other data after a one-shot service had completed."""
    if ONE_OFF in service.spec.labels or service.cron is not None or is_sidecar(service) or is_stopped(view, service):
        return ()
    tasks = list(view.tasks_of_service(service.id))
    if any(map(is_live, tasks)) or not has_completed(view, service) or settings_of(service.spec).smoke_test:
        return ()
    ended_at = max((_end_of(task) for task in tasks if task.status.state is TaskState.COMPLETE), default=0)
    users = _data_users(view, service) if ended_at else []
    return tuple(sorted({name for user in users for name, at in _replacements(view, user) if at >= ended_at}))


def _replacements(view: View, service: Service) -> Iterator[tuple[str, int]]:
    """Yield the names of the service's volumes and adopted folders, each with when (ns) it last got other data."""
    times = [(volume, max(volume.restored_at, volume.replaced_at)) for volume in _volumes_of(view, service)]
    if quorum_of(service) and times:  # a member copies the others' data, which is lost only with the last of them
        slots = {volume.slot for volume, _ in times}
        lost_at = min(max(at for volume, at in times if volume.slot == slot) for slot in slots)
        times = [(volume, min(at, lost_at)) for volume, at in times]
    yield from ((volume.spec.name, at) for volume, at in times)
    for mount in data_mounts(view, service):
        path = view.named(HostPath, mount.name)
        if path is not None and path.spec.node:  # an adoption creates the object anew
            yield mount.name, path.meta.created_at


def _end_of(task: Task) -> int:
    """Return when (ns) the task has ended. Its node's clock may be wrong, and the leader may have written it later."""
    return max(task.meta.created_at, min(task.status.timestamp, task.meta.updated_at))


def lacks_home(view: View, service: Service) -> bool:
    """Return whether a volume of the migration's data stays behind when its tasks go to another node."""
    return any(mount.is_volume for user in _data_users(view, service) for mount in unbound_data(view, user))


def _data_users(view: View, service: Service) -> list[Service]:
    """Return the service and those that it depends on, directly or through others.

    If these have no volume, a migration may still reach a database of its stack. Then return all its services.
    """
    users = [service]
    for user in users:
        needed = (view.service_by_name(dependency.service) for dependency in user.spec.depends_on)
        users += [other for other in needed if other is not None and other not in users]
    has_volumes = any(mount.is_volume for user in users for mount in data_mounts(view, user))
    if has_volumes or not is_awaited(view, service):
        return users
    return list(services_of(view, service.spec.labels.get(STACK, "")).values())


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
    name, volumes = service.spec.name, replaced_volumes(view, service)
    if not volumes:
        return
    message = f"{name} has not run since the data of {', '.join(volumes)} was replaced"
    way = "The next deployment runs it"
    if STACK not in service.spec.labels:
        way = f"Run it with `pyswarm service update --force {name}`, or remove it"
    remedy = f"if it is a migration, the data may lack its changes. {way}"
    yield Finding(Code.NOT_RESTARTED, Severity.WARNING, message, remedy)
