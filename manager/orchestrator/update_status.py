"""Reads and writes `Service.update_status`, the state of a rolling update. The messages begin like Docker's."""

from collections.abc import Sequence
from dataclasses import replace

from core.model import (
    FailureAction,
    Service,
    ServiceSpec,
    UpdateConfig,
    UpdateFailure,
    UpdateOrder,
    UpdateState,
    UpdateStatus,
)
from core.model.secrets_and_configs import key_of, name_of, noun_of, references_of
from core.settings.service import with_kept_replicas
from manager.orchestrator.update_details import ROLLED_BACK, details_of, failure_of, with_message, with_note
from manager.rules.clients import is_switching
from manager.rules.route_owners import route_conflict
from manager.rules.sidecars import changes_group, is_sidecar, sidecars_of
from manager.rules.tasks import is_dirty, is_wanted
from manager.rules.team_rules import broken_rules
from manager.rules.update_order import is_exclusive, planned_order, starts_first
from manager.state.store import Transaction, View

ROLLING = (UpdateState.UPDATING, UpdateState.ROLLBACK_STARTED)
HALTED = (UpdateState.PAUSED, UpdateState.ROLLBACK_PAUSED)
IN_PROGRESS = "update in progress"
_UPDATE = (UpdateState.UPDATING, UpdateState.PAUSED, UpdateState.COMPLETED)
_ROLLBACK = (UpdateState.ROLLBACK_STARTED, UpdateState.ROLLBACK_PAUSED, UpdateState.ROLLBACK_COMPLETED)


def state_of(service: Service) -> UpdateState:
    return service.update_status.state if service.update_status is not None else UpdateState.UNKNOWN


def is_unfinished(service: Service) -> bool:
    return state_of(service) in (*ROLLING, *HALTED)


def has_unfinished_revert(service: Service) -> bool:
    """Return whether the service may still run the version of a failed release, although its spec is restored."""
    return service.release is not None and service.release.is_revert and is_unfinished(service)


def is_forward(service: Service) -> bool:
    """Return whether the service has an unfinished update that is no rollback."""
    return state_of(service) in (UpdateState.UPDATING, UpdateState.PAUSED)


def is_under_way(view: View, service: Service) -> bool:
    """Return whether an update is unfinished or about to start.

    An update is about to start if tasks have an outdated spec and the service has no update status yet. Jobs have no
    rolling updates.
    """
    if service.trial is not None:
        return True
    if service.update_status is not None or service.spec.mode.is_job:
        return is_unfinished(service)
    return any(is_wanted(task) and is_dirty(view, task, service) for task in view.tasks_of_service(service.id))


def config_of(view: View, service: Service) -> UpdateConfig:
    """Return the settings of the update or rollback, with the order that applies."""
    is_rollback = state_of(service) in _ROLLBACK
    config = (service.spec.rollback if is_rollback else service.spec.update) or UpdateConfig()
    order = planned_order(view, service)
    if order is None:
        order = UpdateOrder.START_FIRST if starts_first(view, service, is_rollback) else UpdateOrder.STOP_FIRST
    elif order is UpdateOrder.START_FIRST and is_exclusive(view, service):
        order = UpdateOrder.STOP_FIRST
    return config if order is config.order else replace(config, order=order)


def begin(tx: Transaction, service: Service, now: int) -> Service:
    return write_status(tx, service, with_message(UpdateStatus(UpdateState.UPDATING, started_at=now), IN_PROGRESS))


def wait_for(tx: Transaction, service: Service, reason: str) -> Service:
    """Store the reason why the update waits, or remove the stored reason if `reason` is empty. Return the service."""
    before = details_of(_status(service)).summary
    message = f"{before}: task {reason}" if reason else before
    if _status(service).message == message:
        return service
    return write_status(tx, service, replace(_status(service), message=message))


def finish(tx: Transaction, service: Service, now: int) -> None:
    status = replace(_status(service), completed_at=now)
    details = details_of(status)
    if status.state not in _ROLLBACK:
        status = with_message(replace(status, state=UpdateState.COMPLETED), "update completed")
    elif details.failure is None:
        status = with_message(replace(status, state=UpdateState.ROLLBACK_COMPLETED), ROLLED_BACK)
    else:
        status = replace(status, state=UpdateState.ROLLBACK_COMPLETED, message=f"{ROLLED_BACK}: {details.summary}")
    write_status(tx, service, status)


def fail(tx: Transaction, service: Service, failure: UpdateFailure, now: int) -> None:
    """Pause the update, or roll it back if configured, after too many tasks have failed."""
    rolls_back = state_of(service) not in _ROLLBACK and config_of(tx, service).failure_action is FailureAction.ROLLBACK
    members = _changed_members(tx, service) if rolls_back else []
    if obstacle := _rollback_obstacle(tx, members, failure):
        pause(tx, service, with_note(failure, f"not rolled back, because {obstacle}"))
    elif any(member.previous_spec is not None for member in members):
        roll_back(tx, service, failure, now)
    else:
        pause(tx, service, failure)


def pause(tx: Transaction, service: Service, failure: UpdateFailure) -> None:
    status = _status(service)
    if status.state in _ROLLBACK:
        status = with_message(replace(status, state=UpdateState.ROLLBACK_PAUSED), "rollback paused", failure)
    else:
        status = with_message(replace(status, state=UpdateState.PAUSED), "update paused", failure)
    write_status(tx, service, status)


def roll_back(tx: Transaction, service: Service, failure: UpdateFailure, now: int) -> None:
    """Restore the previous specs of the service and of its sidecars, as far as the update has changed them."""
    status = with_message(UpdateStatus(UpdateState.ROLLBACK_STARTED, started_at=now), "update rolled back", failure)
    former = replace(service, spec_version=service.spec_version + 1)
    for member in _changed_members(tx, service):
        if member.previous_spec is None:
            continue
        restored = replace(
            member,
            spec=with_kept_replicas(member.previous_spec, member.spec),
            spec_version=member.spec_version + 1,
            previous_spec=None,
            changed_by=_author_of_rollback(service),
            trial=None,
        )
        if member is service:
            former = restored
        else:
            tx.update(replace(restored, update_status=status))
    write_status(tx, former, replace(status, is_for_sidecars=_is_for_sidecars(service)))


def author_of_revert(release_number: int) -> str:
    return f"the cluster (revert of release {release_number})"


def _author_of_rollback(service: Service) -> str:
    """Return who undoes the update."""
    if service.release is not None and is_switching(service):
        return author_of_revert(service.release.number)
    return "the cluster"


def failure_message(service: Service) -> str:
    """Return why the service's last update was paused or automatically rolled back; empty if it has not failed."""
    status = service.update_status or UpdateStatus()
    task_id, cause = failure_of(status)
    if not (task_id or cause or status.state in HALTED):
        return ""
    return details_of(status).summary


def _missing_dependencies(view: View, spec: ServiceSpec) -> str:
    """Return the names of deleted secrets and configs that `spec` refers to."""
    missing = [(key_of(item), name_of(item)) for item in references_of(spec.task.container)]
    return ", ".join(f"{noun_of(key[0])} {name}" for key, name in missing if view.secret_or_config(key) is None)


def _status(service: Service) -> UpdateStatus:
    assert service.update_status is not None
    return service.update_status


def _is_for_sidecars(service: Service) -> bool:
    return service.update_status is not None and service.update_status.is_for_sidecars


def _changed_members(view: View, service: Service) -> list[Service]:
    """Return the services whose new specs the update brings: the service itself, its sidecars, or both."""
    sidecars = [sidecar for sidecar in sidecars_of(view, service.spec.name) if is_forward(sidecar)]
    return sidecars if _is_for_sidecars(service) else [service, *sidecars]


def _rollback_obstacle(view: View, members: Sequence[Service], failure: UpdateFailure) -> str:
    failed = view.task(failure.task_id)
    has_previous = any(member.previous_spec is not None for member in members)
    for member in members:
        if member.previous_spec is None:
            if is_sidecar(member) and (not has_previous or (failed is not None and failed.service_id == member.id)):
                return f"the sidecar {member.spec.name} has no previous spec"
        elif changes_group(member.previous_spec, member.spec):
            return f"that would move {member.spec.name} into or out of a group of sidecars"
        elif broken := broken_rules(view, member.previous_spec):
            return broken[0]
        elif missing := _missing_dependencies(view, member.previous_spec):
            return f"the previous spec uses objects that no longer exist: {missing}"
        elif conflict := route_conflict(view, member.previous_spec, member.spec):
            return conflict
    return ""


def _for_sidecar(status: UpdateStatus, sidecar: Service) -> UpdateStatus:
    """Return the main service's status for a sidecar. One of the two may roll back while the other does not."""
    phase = (_ROLLBACK if status.state in _ROLLBACK else _UPDATE).index(status.state)
    return replace(status, state=(_UPDATE if is_forward(sidecar) else _ROLLBACK)[phase], is_for_sidecars=False)


def write_status(tx: Transaction, service: Service, status: UpdateStatus | None) -> Service:
    """Store the service with `status`, and return it. Copy the status to the sidecars that take part in the update."""
    for sidecar in sidecars_of(tx, service.spec.name):
        if status is not None and is_unfinished(sidecar):
            tx.update(replace(sidecar, update_status=_for_sidecar(status, sidecar)))
    tx.update(replace(service, update_status=status))
    written = tx.service(service.id)
    assert written is not None
    return written
