"""Chooses the services of a restart, a release that forces an update of their present specs.

Also starts the replicas that a restart policy has left off. That needs no update.
"""

from collections.abc import Collection, Mapping
from dataclasses import replace

from core.errors import FailedPrecondition, InvalidArgument, NotFound
from core.ids import IdSource
from core.model import Release, ReleaseRequest, Service, ServiceMode, ServiceSpec, Task, TaskState
from core.settings.releases import State
from core.settings.service import settings_of
from manager.diagnosis.remedies import has_failed, has_succeeded
from manager.releases.one_shots import ran_to_completion
from manager.rules.clients import is_switching
from manager.rules.releases import active_release, count_of, services_of
from manager.rules.sidecars import is_sidecar, main_of
from manager.rules.stopped import start_command
from manager.rules.tasks import in_order, is_dirty, is_live, is_wanted, may_have, successor
from manager.state.store import Transaction, View


def restarted_specs(
    view: View, request: ReleaseRequest, services: Mapping[str, Service], one_shots: Collection[str]
) -> dict[str, ServiceSpec]:
    """Return the specs that replace the tasks, by name. `services` are those of the stack."""
    _check_request(view, request)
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
    if not specs and any(service.is_stopped for service in services.values()):
        raise FailedPrecondition(f"stack {request.stack} is stopped: run `pyswarm start {request.stack}`")
    if not specs:
        raise FailedPrecondition(f"no service of {request.stack} runs all the time: see `pyswarm ps {request.stack}`")
    return specs


def left_off(view: View, service: Service) -> list[Task]:
    """Return the last task of each slot that a deployment fills, although the restart policy does not.

    There are none unless a replica has crashed or was interrupted under `safe`. The list then includes the replicas
    of lost nodes, because a release waits for all slots.
    """
    if not settings_of(service.spec).has_safe_defaults or service.spec.mode.is_job or service.is_stopped:
        return []
    slots = view.slots(service.id).values()
    last_tasks = [in_order(tasks)[-1] for tasks in slots if not any(map(is_wanted, tasks))]
    found = [task for task in last_tasks if _can_start_again(view, service, task)]
    if not any(map(has_failed, found)):
        return []
    if service.spec.mode is ServiceMode.GLOBAL or is_sidecar(service):
        return found
    filled = len(slots) - len(last_tasks)
    missing = max(0, count_of(service.spec) - filled)
    return sorted(found, key=lambda task: task.slot)[:missing]


def refill(tx: Transaction, service: Service, ids: IdSource, now: int) -> None:
    """Start the replicas that are left off. Their failures count neither against the release, nor as attempts."""
    tasks = left_off(tx, service)
    if tasks:
        service = tx.change(service, spec_version=service.spec_version + 1)
    for task in tasks:
        tx.change(task, is_excused=True)
        new = replace(successor(service, task, ids, now), failures=None)
        if task.main is not None:
            new = replace(new, node_id=task.node_id, main=task.main)
        tx.create(new)


def _can_start_again(view: View, service: Service, task: Task) -> bool:
    """Return whether a slot's last task needs a successor. The orchestrators replace one with an outdated spec."""
    if task.desired_state is not TaskState.SHUTDOWN or has_succeeded(task) or is_dirty(view, task, service):
        return False
    if task.main is not None:
        main = view.task(task.main.id)
        return main is not None and is_live(main)
    return bool(task.slot) or may_have(view, view.node(task.node_id), service)


def _check_request(view: View, request: ReleaseRequest) -> None:
    stack = request.stack
    if request != ReleaseRequest(stack, request.options, restarted=request.restarted):
        raise InvalidArgument("a restart keeps the stack as it is: send only the names of services, and the options")
    check_idle(view, stack)


def check_idle(view: View, stack: str) -> None:
    """Raise an error unless the stack has services, and no active release."""
    if not services_of(view, stack):
        raise NotFound(f"nothing found in stack: {stack}")
    if active := active_release(view, stack):
        raise FailedPrecondition(
            f"release {active.number} of {stack} is in progress: wait for it, or run `pyswarm stack cancel {stack}`"
        )


def _obstacle(view: View, service: Service, one_shots: Collection[str]) -> str:
    """Return why the service cannot restart, with advice; empty if it can."""
    name = service.spec.name
    if service.is_stopped:
        return f"it is stopped. Run `{start_command(service)}`"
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
