"""Finds the registry login with which a service's tasks pull their image.

A login is no part of a spec's version: specs that differ only in it are equal, and the tasks of one version share one
stored spec. So the login in a task's own spec may be outdated.
"""

from dataclasses import replace

from core.model import Service, ServiceSpec, Task, TaskSpec
from manager.rules.tasks import service_for
from manager.state.store import Event, View


def login_of(spec: ServiceSpec) -> str:
    return spec.task.container.registry_auth


def with_login(spec: ServiceSpec, login: str) -> ServiceSpec:
    return replace(spec, task=_task_spec_with(spec.task, login))


def with_current_login(view: View, task: Task) -> Task:
    """Return the task as its node gets it: with its service's login, unless the service has another image by now."""
    service = view.service(task.service_id)
    if service is None:
        return task
    own, current = task.spec.container, service_for(service, task).spec.task.container
    if own.registry_auth == current.registry_auth or own.image != current.image:
        return task
    return replace(task, spec=_task_spec_with(task.spec, current.registry_auth))


def login_changed(event: Event) -> bool:
    service, old = event.object, event.old
    return isinstance(service, Service) and isinstance(old, Service) and login_of(service.spec) != login_of(old.spec)


def _task_spec_with(spec: TaskSpec, login: str) -> TaskSpec:
    return replace(spec, container=replace(spec.container, registry_auth=login))
