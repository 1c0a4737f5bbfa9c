"""Reads and writes `Service.update_status`, the state of a rolling update. The messages begin like Docker's."""

import re
from dataclasses import replace

from core.autoscale import with_kept_replicas
from core.canary import valid_canary
from core.model import (
    FailureAction,
    Service,
    ServiceSpec,
    Task,
    TaskState,
    UpdateConfig,
    UpdateOrder,
    UpdateState,
    UpdateStatus,
)
from core.model.secrets_and_configs import key_of, name_of, noun_of, references_of
from manager.routing.ownership import route_conflict
from manager.store import Transaction, View
from manager.tasks import is_dirty, is_wanted
from manager.volumes.binding import exclusive_volumes

ROLLING = (UpdateState.UPDATING, UpdateState.ROLLBACK_STARTED)
HALTED = (UpdateState.PAUSED, UpdateState.ROLLBACK_PAUSED)
CANARY_FAILED = "because of the canary's errors: "
"""Precedes the counts in the message of a rollback."""
_WAITING = re.compile(r": task \S+ waits: .*", re.DOTALL)
_FAILURE = re.compile(r"(?:due to failure or early termination of|because) task ([^\s:;]+):? ?(.*)", re.DOTALL)
_ROLLBACK = (UpdateState.ROLLBACK_STARTED, UpdateState.ROLLBACK_PAUSED, UpdateState.ROLLBACK_COMPLETED)


def state_of(service: Service) -> UpdateState:
    return service.update_status.state if service.update_status is not None else UpdateState.UNKNOWN


def is_unfinished(service: Service) -> bool:
    return state_of(service) in (*ROLLING, *HALTED)


def is_under_way(view: View, service: Service) -> bool:
    """Return whether an update is unfinished or about to start.

    An update is about to start if tasks have an outdated spec and the service has no update status yet. Jobs have no
    rolling updates.
    """
    if service.canary is not None:
        return True
    if service.update_status is not None or service.spec.mode.is_job:
        return is_unfinished(service)
    return any(is_wanted(task) and is_dirty(view, task, service) for task in view.tasks_of_service(service.id))


def config_of(view: View, service: Service) -> UpdateConfig:
    """Return the settings of the update or rollback.

    With a volume for one writer or with a fixed address, the order is always stop-first. An update of a service
    with canary settings, which has neither, is always start-first.
    """
    config = (service.spec.rollback if state_of(service) in _ROLLBACK else service.spec.update) or UpdateConfig()
    if state_of(service) not in _ROLLBACK and valid_canary(service.spec.labels) is not None:
        config = replace(config, order=UpdateOrder.START_FIRST)
    if config.order is UpdateOrder.START_FIRST and (
        exclusive_volumes(view, service) or any(network.address for network in service.spec.task.networks)
    ):
        return replace(config, order=UpdateOrder.STOP_FIRST)
    return config


def begin(tx: Transaction, service: Service, now: int) -> Service:
    return _write(tx, service, UpdateStatus(UpdateState.UPDATING, started_at=now, message="update in progress"))


def wait_for(tx: Transaction, service: Service, reason: str) -> Service:
    """Store the reason why the update waits, or remove the stored reason if `reason` is empty. Return the service."""
    before = _WAITING.sub("", _status(service).message)
    message = f"{before}: task {reason}" if reason else before
    if _status(service).message == message:
        return service
    return _write(tx, service, replace(_status(service), message=message))


def finish(tx: Transaction, service: Service, now: int) -> None:
    rolled_back = state_of(service) in _ROLLBACK
    state = UpdateState.ROLLBACK_COMPLETED if rolled_back else UpdateState.COMPLETED
    message = "rollback completed" if rolled_back else "update completed"
    if rolled_back and any(failure_of(_status(service))):
        message += f": {_WAITING.sub('', _status(service).message)}"
    _write(tx, service, replace(_status(service), state=state, completed_at=now, message=message))


def fail(tx: Transaction, service: Service, failure: str, now: int) -> None:
    """Pause the update, or roll it back if configured, after too many tasks have failed.

    The status message ends with `failure`, such as `due to failure or early termination of task ID: CAUSE`.
    """
    if state_of(service) in _ROLLBACK:
        _pause(tx, service, UpdateState.ROLLBACK_PAUSED, f"rollback paused {failure}")
    elif config_of(tx, service).failure_action is FailureAction.ROLLBACK and service.previous_spec is not None:
        if missing := _missing_dependencies(tx, service.previous_spec):
            reason = f"; not rolled back, because the previous spec uses objects that no longer exist: {missing}"
            _pause(tx, service, UpdateState.PAUSED, f"update paused {failure}{reason}")
            return
        if conflict := route_conflict(tx, service.previous_spec, service.spec):
            _pause(tx, service, UpdateState.PAUSED, f"update paused {failure}; not rolled back, because {conflict}")
            return
        roll_back(tx, service, failure, now)
    else:
        _pause(tx, service, UpdateState.PAUSED, f"update paused {failure}")


def roll_back(tx: Transaction, service: Service, failure: str, now: int) -> None:
    assert service.previous_spec is not None
    former = replace(
        service,
        spec=with_kept_replicas(service.previous_spec, service.spec),
        spec_version=service.spec_version + 1,
        previous_spec=None,
        changed_by="the cluster",
        canary=None,
    )
    message = f"update rolled back {failure}"
    _write(tx, former, UpdateStatus(UpdateState.ROLLBACK_STARTED, started_at=now, message=message))


def early_end(task: Task) -> str:
    """Return the failure of an update whose new task has ended by itself."""
    cause = task.status.err or ("exit code 0" if task.status.state is TaskState.COMPLETE else "")
    return f"due to failure or early termination of task {task.id}: {cause}".rstrip(": ")


def failure_of(status: UpdateStatus) -> tuple[str, str]:
    """Return the id of the task that made the update fail, and the cause. Both are empty if nothing failed.

    A canary with too many errors has a cause, but no task.
    """
    message = _WAITING.sub("", status.message)
    match = _FAILURE.search(message)
    if match is None:
        return "", message.partition(CANARY_FAILED)[2]
    cause = match[2].removeprefix("; ")
    return match[1], f"it {cause}" if cause.startswith("has ") else cause


def _missing_dependencies(view: View, spec: ServiceSpec) -> str:
    """Return the names of deleted secrets and configs that `spec` refers to."""
    missing = [(key_of(item), name_of(item)) for item in references_of(spec.task.container)]
    return ", ".join(f"{noun_of(key[0])} {name}" for key, name in missing if view.secret_or_config(key) is None)


def _pause(tx: Transaction, service: Service, state: UpdateState, message: str) -> None:
    _write(tx, service, replace(_status(service), state=state, message=message))


def _status(service: Service) -> UpdateStatus:
    assert service.update_status is not None
    return service.update_status


def _write(tx: Transaction, service: Service, status: UpdateStatus) -> Service:
    tx.update(replace(service, update_status=status))
    written = tx.service(service.id)
    assert written is not None
    return written
