"""Reads which services are stopped, and which belong together. See manager.releases.stopping."""

from collections.abc import Iterable

from core.model import Service, Task, TaskState
from core.settings.labels import STACK
from core.settings.stops import StopReason
from manager.rules.sidecars import main_of, members_of
from manager.state.store import View


def is_stopped(view: View, service: Service) -> bool:
    """Return whether the service or its main service is stopped. Its tasks may not have ended yet."""
    return (main_of(view, service) or service).is_stopped


def ended_with_service(task: Task) -> bool:
    """Return whether the stop of its service has ended the task, so that the start replaces it."""
    if task.stop_reason != StopReason.SERVICE_STOPPED:
        return False
    return task.desired_state is TaskState.SHUTDOWN and task.status.state is not TaskState.COMPLETE


def awaits_first_start(service: Service) -> bool:
    return bool(service.wait_reason) and not service.has_run


def start_command(service: Service) -> str:
    return f"pyswarm start {service.spec.name}"


def with_dependencies(view: View, services: Iterable[Service]) -> dict[str, Service]:
    """Return the services, their groups, and all in the same stack on which these depend, by name."""
    found: dict[str, Service] = {}
    queue = list(services)
    for service in queue:
        if service.spec.name in found:
            continue
        found[service.spec.name] = service
        group = members_of(view, main_of(view, service) or service)
        dependencies = filter(None, (view.service_by_name(item.service) for item in service.spec.depends_on))
        stack = service.spec.labels.get(STACK)
        queue += [other for other in (*group, *dependencies) if other.spec.labels.get(STACK) == stack]
    return found
