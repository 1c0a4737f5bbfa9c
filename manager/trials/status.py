"""Begins and ends canary updates. `Service.canary` holds their state.

A canary task runs in the same slot as an old task. The old spec stays in `Service.previous_spec`, so a rollback finds
it, and its secrets, configs, networks and images are kept. Each end changes the service and its tasks in one
transaction, because the routers must never see tasks of both specs without a share.
"""

from collections.abc import Iterable
from dataclasses import replace

from core.ids import IdSource
from core.model import (
    Service,
    ServiceSpec,
    Task,
    TaskState,
    Trial,
    UpdateFailure,
    UpdateOrder,
    UpdateState,
    UpdateStatus,
)
from core.settings.routes import PREFIX
from core.settings.service import settings_of
from manager.orchestrator.update_details import with_message, with_note
from manager.orchestrator.update_status import config_of, roll_back
from manager.queries.clients import is_healthy, is_switching
from manager.queries.releases import has_same_settings
from manager.queries.route_owners import route_conflict
from manager.queries.tasks import is_live, is_running, is_wanted, new_task, replaces_tasks, want
from manager.state.store import Transaction, View


def old_spec(service: Service) -> ServiceSpec:
    """Return the spec of the tasks that are no canaries."""
    return service.previous_spec if service.trial and service.previous_spec else service.spec


def needs_canary(view: View, service: Service, spec: ServiceSpec) -> bool:
    """Return whether an update of the service to `spec` begins or continues a canary update.

    Without old tasks that serve routes, there is nothing to protect, and nothing to compare new tasks with.
    """
    old = old_spec(service)
    if settings_of(spec).canary is None or not replaces_tasks(old.task, spec.task):
        return False
    tasks = view.tasks_of_service(service.id)
    return service.trial is not None or (
        bool(settings_of(old).routes) and any(is_live(task) and is_running(view, task) for task in tasks)
    )


def store_update(tx: Transaction, before: Service, after: Service) -> None:
    """Store `after`, which has a user's new spec. Begin, continue or end a canary update as this spec requires."""
    is_needed = needs_canary(tx, before, after.spec)
    if before.trial is None:
        tx.update(replace(after, trial=Trial(before.spec_version)) if is_needed else after)
        return
    old = old_spec(before)
    ends_switch = before.trial.is_switch and not has_same_settings(before.spec, after.spec)
    if ends_switch or replaces_tasks(before.spec.task, after.spec.task):
        stop_new_tasks(tx, before)
        status = Trial(before.trial.old_version) if is_needed else None
        tx.update(replace(after, previous_spec=old, trial=status))
        return
    if after.spec.replicas != before.spec.replicas:
        old = replace(old, replicas=after.spec.replicas)  # a rollback must not undo the scaling
    after = replace(after, previous_spec=old, update_status=before.update_status)
    former, wanted = settings_of(before.spec).canary, settings_of(after.spec).canary
    if before.trial.is_switch:
        tx.update(after)
    elif former is None or wanted is None or not is_needed:
        promote(tx, after, "the canary was ended", before.meta.updated_at)
    elif former.steps != wanted.steps:
        share = min(before.trial.share, wanted.steps[0])
        tx.update(replace(after, trial=Trial(before.trial.old_version, share=share)))
    else:
        tx.update(after)


def promote(tx: Transaction, service: Service, reason: str, now: int) -> None:
    """Turn the canaries into ordinary tasks, and stop the old tasks in the slots of those that run.

    A rolling update then replaces the other old tasks. The old tasks' share therefore never increases.
    """
    starts_first = config_of(tx, service).order is UpdateOrder.START_FIRST
    for task in [task for task in tx.tasks_of_service(service.id) if task.is_on_trial and is_wanted(task)]:
        if is_running(tx, task):
            _take_slot(tx, task)
        elif starts_first:
            tx.change(task, is_on_trial=False)
        else:
            # With stop-first, the rolling update would stop the old tasks of all such slots at once.
            want(tx, task, TaskState.SHUTDOWN)
    continue_rolling(tx, service, reason, now)


def continue_rolling(tx: Transaction, service: Service, reason: str, now: int) -> None:
    """End the canary update, and leave the remaining old tasks to a rolling update."""
    status = in_progress(service, reason, now)
    tx.update(replace(service, trial=None, spec_version=service.spec_version + 1, update_status=status))


def in_progress(service: Service, reason: str, now: int) -> UpdateStatus:
    """Return the status of the service's update or rollback, with `reason` in its message."""
    status = service.update_status or UpdateStatus(started_at=now)
    if status.state is UpdateState.ROLLBACK_STARTED:
        return with_message(status, f"rollback in progress: {reason}")
    return with_message(UpdateStatus(UpdateState.UPDATING, status.started_at), f"update in progress: {reason}")


def undo_trial(tx: Transaction, service: Service, failure: UpdateFailure, now: int) -> None:
    """Stop the canaries, and restore the old spec. Keep the present routes if another service has taken an old one."""
    old = old_spec(service)
    if conflict := route_conflict(tx, old, service.spec):
        others = {key: value for key, value in old.labels.items() if not key.startswith(PREFIX)}
        routes = {key: value for key, value in service.spec.labels.items() if key.startswith(PREFIX)}
        old = replace(old, labels=others | routes)
        failure = with_note(failure, f"the routes were kept, because {conflict}")
    stop_new_tasks(tx, service)
    roll_back(tx, replace(service, previous_spec=old), failure, now)


def stop_new_tasks(tx: Transaction, service: Service) -> None:
    """Stop the canaries, unless they are the only healthy tasks of a switch.

    Those become ordinary tasks, and serve until a rolling update has replaced them.
    """
    tasks = list(tx.tasks_of_service(service.id))
    has_old_tasks = not is_switching(service) or any(is_healthy(tx, task) for task in tasks if not task.is_on_trial)
    for task in tasks:
        if not task.is_on_trial:
            continue
        if has_old_tasks or not is_healthy(tx, task):
            want(tx, task, TaskState.SHUTDOWN)
        else:
            _take_slot(tx, task)


def _take_slot(tx: Transaction, canary: Task) -> None:
    """Turn a canary into an ordinary task, and stop the old tasks of its slot. In a move, the slot has two canaries."""
    for task in list(tx.tasks_of_slot(canary.service_id, canary.slot)):
        if not task.is_on_trial and task.spec != canary.spec:
            want(tx, task, TaskState.SHUTDOWN)
    tx.change(canary, is_on_trial=False)


def start_new_tasks(tx: Transaction, service: Service, slots: Iterable[int], ids: IdSource, now: int) -> None:
    for slot in slots:
        task = new_task(service, slot, "", ids, now, TaskState.RUNNING)
        tx.create(replace(task, is_on_trial=True))
