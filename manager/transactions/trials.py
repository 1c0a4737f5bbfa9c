"""Begins and ends trials: switches and canary updates, in which the old tasks stay until the new ones have passed.

`Service.trial` holds their state, so a new leader continues. `manager/releases` takes the steps in between.

A new task runs in the same slot as an old task. The old spec stays in `Service.previous_spec`, so a rollback finds
it, and its secrets, configs, networks and images are kept. Each end changes the service and its tasks in one
transaction, because the routers must never see tasks of both specs without a share.
"""

from collections.abc import Collection, Iterable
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
from core.settings.stops import StopReason
from manager.orchestrator.update_details import with_message, with_note
from manager.orchestrator.update_status import config_of, roll_back
from manager.rules.clients import is_switched, is_switching
from manager.rules.conditions import RUNS, Condition, condition_of
from manager.rules.releases import has_same_settings
from manager.rules.route_owners import route_conflict
from manager.rules.tasks import is_wanted, neighbours, new_task, replaces_tasks
from manager.state.store import Transaction, View
from manager.stops.gate import stop


def old_spec(service: Service) -> ServiceSpec:
    """Return the spec of the tasks that are not on trial."""
    return service.previous_spec if service.trial and service.previous_spec else service.spec


def serving_spec(service: Service, spec: ServiceSpec, is_rollback: bool = False) -> ServiceSpec:
    """Return the spec of the tasks that keep the clients when the service gets `spec`.

    Clients that have switched stay where they are, except in a rollback, or if `spec` is the version before.
    """
    old = old_spec(service)
    goes_back = is_rollback or not replaces_tasks(old.task, spec.task)
    return service.spec if is_switched(service) and not goes_back else old


def ends_trial(service: Service, spec: ServiceSpec) -> bool:
    """Return whether `spec` takes the place of the one that is on trial."""
    if is_switching(service) and not has_same_settings(service.spec, spec):
        return True
    return replaces_tasks(service.spec.task, spec.task)


def needs_canary(view: View, service: Service, spec: ServiceSpec) -> bool:
    """Return whether an update of the service to `spec` begins or continues a canary update.

    Without old tasks that serve routes, there is nothing to protect, and nothing to compare new tasks with.
    """
    old = old_spec(service)
    if service.is_stopped or settings_of(spec).canary is None or not replaces_tasks(old.task, spec.task):
        return False
    tasks = view.tasks_of_service(service.id)
    return service.trial is not None or (
        bool(settings_of(old).routes) and any(condition_of(view, task) in RUNS for task in tasks)
    )


def store_update(tx: Transaction, before: Service, after: Service) -> None:
    """Store `after`, which has a user's new spec. Begin, continue or end a trial as this spec requires."""
    is_needed = needs_canary(tx, before, after.spec)
    if before.trial is None:
        tx.update(replace(after, trial=Trial(before.spec_version)) if is_needed else after)
        return
    old = old_spec(before)
    if ends_trial(before, after.spec):
        serving = _end_trial(tx, before, after.spec)
        trial = Trial(version_of(before, serving)) if is_needed else None
        tx.update(replace(after, previous_spec=serving, trial=trial))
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


def _end_trial(tx: Transaction, service: Service, spec: ServiceSpec) -> ServiceSpec:
    """Stop one of the two versions, because the service gets `spec`. Return the spec of the other one."""
    serving = serving_spec(service, spec)
    if serving is old_spec(service):
        stop_new_tasks(tx, service)
    else:
        _keep_new_tasks(tx, service)
    return serving


def version_of(service: Service, spec: ServiceSpec) -> int:
    """Return the spec version for tasks with the service's `spec` or `old_spec`."""
    return service.spec_version if service.trial is None or spec is service.spec else service.trial.old_version


def promote(tx: Transaction, service: Service, reason: str, now: int) -> None:
    """Turn the tasks on trial into ordinary ones, and stop the old tasks in the slots of those that run.

    A rolling update then replaces the other old tasks. The old tasks' share therefore never increases.
    """
    _keep_new_tasks(tx, service)
    status = in_progress(service, reason, now)
    tx.update(replace(service, trial=None, spec_version=service.spec_version + 1, update_status=status))


def _keep_new_tasks(tx: Transaction, service: Service) -> None:
    new_tasks = [task for task in tx.tasks_of_service(service.id) if task.is_on_trial and is_wanted(task)]
    if is_switching(service):
        _stop_old_tasks_without_clients(tx, service, {task.slot for task in new_tasks})
    starts_first = config_of(tx, service).order is UpdateOrder.START_FIRST
    for task in new_tasks:
        if condition_of(tx, task) in (*RUNS, Condition.SILENT):
            _take_slot(tx, task)
        elif starts_first and task.desired_state > TaskState.READY:
            tx.change(task, is_on_trial=False)
        else:
            # With stop-first, the rolling update would stop the old tasks of all such slots at once.
            stop(tx, task, _reason_to_end(service))


def _stop_old_tasks_without_clients(tx: Transaction, service: Service, new_slots: Collection[int]) -> None:
    """Stop the old tasks that would otherwise bring clients back to the old version when the switch ends."""
    for task in [task for task in tx.tasks_of_service(service.id) if not task.is_on_trial and not task.is_standby]:
        if is_switched(service) or condition_of(tx, task) is Condition.STARTING:
            stop(tx, task, StopReason.SWITCHED, removes=task.slot not in new_slots)


def _reason_to_end(service: Service) -> StopReason:
    return StopReason.UNDONE if is_switching(service) else StopReason.CANARY_ENDED


def in_progress(service: Service, reason: str, now: int) -> UpdateStatus:
    """Return the status of the service's update or rollback, with `reason` in its message."""
    status = service.update_status or UpdateStatus(started_at=now)
    if status.state is UpdateState.ROLLBACK_STARTED:
        return with_message(status, f"rollback in progress: {reason}")
    return with_message(UpdateStatus(UpdateState.UPDATING, status.started_at), f"update in progress: {reason}")


def undo_trial(tx: Transaction, service: Service, failure: UpdateFailure, now: int) -> None:
    """Stop the new tasks, and restore the old spec. Keep the new routes if another service has taken an old one."""
    old = old_spec(service)
    if conflict := route_conflict(tx, old, service.spec):
        others = {key: value for key, value in old.labels.items() if not key.startswith(PREFIX)}
        routes = {key: value for key, value in service.spec.labels.items() if key.startswith(PREFIX)}
        old = replace(old, labels=frozendict(others | routes))
        failure = with_note(failure, f"the routes were kept, because {conflict}")
    stop_new_tasks(tx, service)
    roll_back(tx, replace(service, previous_spec=old), failure, now)


def stop_new_tasks(tx: Transaction, service: Service) -> None:
    """Stop the tasks on trial. Those that have to stay become ordinary tasks, which a rolling update replaces."""
    on_trial = [task for task in tx.tasks_of_service(service.id) if task.is_on_trial]
    staying = [task for task in on_trial if stop(tx, task, _reason_to_end(service))]
    for task in staying:
        _take_slot(tx, task)


def _take_slot(tx: Transaction, new: Task) -> None:
    """Turn a task on trial into an ordinary one, and stop the old tasks of its slot. In a move, it has two new ones."""
    new = tx.change(new, is_on_trial=False)
    for task in neighbours(tx, new):
        if task.spec != new.spec:
            stop(tx, task, StopReason.UPDATE)


def start_new_tasks(tx: Transaction, service: Service, slots: Iterable[int], ids: IdSource, now: int) -> None:
    for slot in slots:
        task = new_task(service, slot, "", ids, now, TaskState.RUNNING)
        tx.create(replace(task, is_on_trial=True))
