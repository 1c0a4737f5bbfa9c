"""Decides which tasks wait for a node that is down, and which may finish on a drained node."""

from core.model import (
    Availability,
    DependencyCondition,
    NodeState,
    RestartCondition,
    Service,
    ServiceMode,
    Silence,
    Task,
    TaskState,
)
from core.settings.routes import is_router
from core.settings.service import settings_of
from manager.rules.nodes import must_leave
from manager.rules.sidecars import main_task_of
from manager.rules.tasks import ended_by_itself, label_of, newest, was_placed
from manager.state.store import View


def is_migration(view: View, service: Service) -> bool:
    """Return whether a release or another service waits until this service has run to its end."""
    if service.cron is not None:
        return False
    if service.release is not None and service.release.is_one_shot:
        return True
    is_always_restarted = restart_condition(service) is RestartCondition.ANY and not service.spec.mode.is_job
    return not is_always_restarted and is_awaited_to_complete(view, service)


def is_awaited_to_complete(view: View, service: Service) -> bool:
    awaited = (service.spec.name.lower(), DependencyCondition.SERVICE_COMPLETED_SUCCESSFULLY)
    dependencies = (item for other in view.services() for item in other.spec.depends_on)
    return any((item.service.lower(), item.condition) == awaited for item in dependencies)


def runs_to_its_end(view: View, task: Task) -> bool:
    """Return whether the task belongs to a job or a migration, and may have begun its work."""
    service = _main_service_of(view, task)
    if service is None or task.status.state < TaskState.ASSIGNED or task.desired_state <= TaskState.READY:
        return False
    return service.spec.mode.is_job or is_migration(view, service)


def silence_endured_by(view: View, task: Task) -> Silence:
    """Return the longest silence of its node for which the task waits."""
    return Silence.LONG if is_irreplaceable(view, task) else Silence.SHORT


def is_irreplaceable(view: View, task: Task) -> bool:
    """Return whether no task on another node could continue the task's work."""
    service = _main_service_of(view, task)
    if service is None or settings_of(task.spec).smoke_test:  # its release repeats a test
        return False
    if is_router(task):  # a new router could not reach the last tasks on the silent node, which does not know it
        return True
    is_never_replaced = service.spec.mode is ServiceMode.GLOBAL or restart_condition(service) is RestartCondition.NONE
    return is_never_replaced or runs_to_its_end(view, task)


def may_still_run(view: View, task: Task) -> bool:
    """Return whether the task has not ended, and its node is up or still waited for."""
    if not TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING:
        return False
    node = view.node(task.node_id)
    if node is None:
        return False
    if node.status.state is not NodeState.DOWN:
        return True
    return Silence.NONE < node.status.silence <= silence_endured_by(view, task)


def must_give_up_node(view: View, task: Task) -> bool:
    """Return whether the task's node is down, drained or removed, and the task does not wait for it any longer.

    A drain never interrupts a job.
    """
    node = view.node(task.node_id)
    if not must_leave(node):
        return False
    if node is None or not may_still_run(view, task):
        return True
    return node.spec.availability is Availability.DRAIN and not runs_to_its_end(view, task)


def lost_migration(view: View, service: Service) -> Task | None:
    """Return the last task of a halted migration, if it has no result and its node is no longer waited for."""
    last = newest(view.tasks_of_service(service.id)) if service.halted else None
    if last is None or ended_by_itself(last) or not was_placed(last) or may_still_run(view, last):
        return None
    return None if last.status.state is TaskState.SHUTDOWN else last


def unknown_end(view: View, task: Task) -> str:
    return f"the end of task {label_of(view, task)} is unknown, because its node is down or was removed"


def _main_service_of(view: View, task: Task) -> Service | None:
    return view.service(main_task_of(view, task).service_id)


def restart_condition(service: Service) -> RestartCondition:
    policy = service.spec.task.restart
    return RestartCondition.ANY if policy is None else policy.condition
