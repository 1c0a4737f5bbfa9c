"""Chooses the services of a restart, a release that forces an update of their present specs."""

from collections.abc import Collection, Mapping
from dataclasses import replace

from core.errors import FailedPrecondition, InvalidArgument, NotFound
from core.levels import LEVEL_0_5
from core.model import Release, ReleaseRequest, Service, ServiceSpec, TaskState
from core.settings.releases import State
from core.settings.service import settings_of
from manager.control.releases.one_shots import ran_to_completion
from manager.diagnosis.remedies import has_failed
from manager.queries.clients import is_switching
from manager.queries.releases import active_release, count_of
from manager.queries.sidecars import main_of
from manager.queries.tasks import in_order, is_live, is_wanted
from manager.state.store import View, slot_of
from manager.state.store.level import TooNew, level_of


def restarted_specs(
    view: View, request: ReleaseRequest, services: Mapping[str, Service], one_shots: Collection[str]
) -> dict[str, ServiceSpec]:
    """Return the specs that replace the tasks, by name. `services` are those of the stack."""
    _check_request(view, request, services)
    specs = {}
    for name in request.restarted or services:
        if name not in services:
            raise NotFound(f"stack {request.stack} has no service {name}")
        service = services[name]
        obstacle = _obstacle(view, main_of(view, service) or service, one_shots)
        if request.restarted and obstacle:
            raise FailedPrecondition(f"cannot restart {name}: {obstacle}")
        # A service that has failed for good may be a migration that no other one awaits.
        has_tasks = any(map(is_live, view.tasks_of_service(service.id)))
        if request.restarted or (has_tasks and not obstacle):
            task = service.spec.task
            specs[name] = replace(service.spec, task=replace(task, force_update=task.force_update + 1))
    if not specs:
        raise FailedPrecondition(f"no service of {request.stack} runs all the time: see `pyswarm ps {request.stack}`")
    return specs


def stays_off(view: View, service: Service) -> bool:
    """Return whether a replica has crashed or was interrupted under `safe`, and its restart policy leaves it off."""
    tasks = in_order(view.tasks_of_service(service.id))
    filled = {slot_of(task) for task in tasks if is_wanted(task)}
    if len(filled) >= count_of(service.spec) or not settings_of(service.spec).has_safe_defaults:
        return False
    last_tasks = {slot_of(task): task for task in tasks if slot_of(task) not in filled}
    return any(task.desired_state is TaskState.SHUTDOWN and has_failed(task) for task in last_tasks.values())


def _check_request(view: View, request: ReleaseRequest, services: Mapping[str, Service]) -> None:
    stack = request.stack
    if level_of(view) < LEVEL_0_5:
        raise TooNew("a restart", LEVEL_0_5)
    if request != ReleaseRequest(stack, request.options, restarted=request.restarted):
        raise InvalidArgument("a restart keeps the stack as it is: send only the names of services, and the options")
    if not services:
        raise NotFound(f"nothing found in stack: {stack}")
    if active := active_release(view, stack):
        raise FailedPrecondition(
            f"release {active.number} of {stack} is in progress: wait for it, or run `pyswarm stack cancel {stack}`"
        )


def _obstacle(view: View, service: Service, one_shots: Collection[str]) -> str:
    """Return why the service cannot restart, with advice; empty if it can."""
    name = service.spec.name
    if service.spec.mode.is_job or name in one_shots or ran_to_completion(view, service):
        return f"it runs to completion. To run it again, use `pyswarm service update --force {name}`"
    if not count_of(service.spec):
        return f"it has no replicas. To start it, run `pyswarm service scale {name}=1`"
    if service.wait_reason:
        return f"it has not started yet. See `pyswarm service explain {name}`"
    if service.trial is not None:
        return f"its canary update runs. Wait for it, or run `pyswarm service promote {name}`"
    return ""


def force_update_of(release: Release, spec: ServiceSpec, service: Service) -> int:
    """Return the counter with which the service gets `spec`. A deployment keeps the service's."""
    if release.options.is_restart:
        return spec.task.force_update
    if release.state == State.REVERTING and is_switching(service) and service.previous_spec is not None:
        return service.previous_spec.task.force_update  # the old tasks may be from before a superseded restart
    return service.spec.task.force_update
