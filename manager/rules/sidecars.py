"""Finds the members of groups. A group is a task of a main service, with the tasks of the service's sidecars."""

from collections.abc import Sequence

from core.model import Service, ServiceSpec, Task, TaskState
from core.settings.service import settings_of
from core.settings.sidecars import NETWORK
from manager.state.store import Event, EventKind, View


def is_sidecar(service: Service) -> bool:
    return settings_of(service.spec).sidecar is not None


def shares_of(service: Service) -> tuple[str, ...]:
    """Return what the service shares with its main service; nothing if it is no sidecar."""
    sidecar = settings_of(service.spec).sidecar
    return sidecar.shares if sidecar is not None else ()


def changes_group(old: ServiceSpec, new: ServiceSpec) -> bool:
    """Return whether a service becomes a sidecar, stops being one, or gets another main service."""
    before, after = settings_of(old).sidecar, settings_of(new).sidecar
    return (before and before.main.lower()) != (after and after.main.lower())


def main_of(view: View, service: Service) -> Service | None:
    """Return the main service of a sidecar; None if it does not exist, or if `service` is no sidecar."""
    sidecar = settings_of(service.spec).sidecar
    return view.service_by_name(sidecar.main) if sidecar is not None else None


def sidecars_of(view: View, name: str) -> list[Service]:
    """Return the sidecars of the service with this name, which need not exist."""
    return view.find(Service, "main", name.lower())


def members_of(view: View, service: Service) -> list[Service]:
    """Return the service, followed by its sidecars."""
    return [service, *sidecars_of(view, service.spec.name)]


def tasks_beside(view: View, task: Task) -> list[Task]:
    """Return the sidecar tasks of a main task, also those that have ended."""
    return view.find(Task, "main", task.id)


def main_task_of(view: View, task: Task) -> Task:
    """Return the main task of a sidecar. Return `task` if it is no sidecar, or if its main task was deleted."""
    return (task.main is not None and view.task(task.main.id)) or task


def sidecars_run(view: View, task: Task, sharing: str = "") -> bool:
    """Return whether each sidecar of a main task has a running task. `sharing` selects the sidecars that share this."""
    needed, running = set(), set()
    for other in tasks_beside(view, task):
        if other.main and other.desired_state < TaskState.REMOVE and (not sharing or sharing in other.main.shares):
            needed.add(other.service_id)
            # An agent reports an error for a running task shortly before it stops the task as unhealthy.
            if other.status.state is TaskState.RUNNING and not other.status.err:
                running.add(other.service_id)
    return needed == running


def may_serve(view: View, task: Task) -> bool:
    """Return whether the task's sidecars allow it to get traffic."""
    return sidecars_run(view, task, NETWORK)


def with_main_tasks(view: View, events: Sequence[Event]) -> Sequence[Event]:
    """Return `events`, followed by an event without a change for each main task whose sidecar has changed."""
    ids = {item.main.id: None for _, item, _ in events if isinstance(item, Task) and item.main is not None}
    if not ids:
        return events
    return [*events, *(Event(EventKind.UPDATE, task, task) for task in map(view.task, ids) if task is not None)]
