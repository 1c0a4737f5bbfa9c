"""Turns the change of a sidecar into a rolling update of its main service, which replaces whole groups.

The main service gets a new spec version, but keeps its spec. Each sidecar that takes part has an unfinished update
status, which follows the main service's (see manager.orchestrator.update_status).
"""

from dataclasses import replace

from core.model import Service, TaskState, UpdateState, UpdateStatus
from manager.orchestrator.update_details import details_of, with_message
from manager.orchestrator.update_status import HALTED, IN_PROGRESS, is_forward, is_unfinished, write_status
from manager.rules.sidecars import sidecars_of
from manager.rules.tasks import has_old_sidecar, has_old_spec, is_wanted, newest
from manager.state.store import Transaction, View


def include_sidecars(tx: Transaction, main: Service, now: int) -> Service:
    """Begin an update of the service if its sidecars need one. Return the service as it is stored then."""
    sidecars = sidecars_of(tx, main.spec.name)
    earlier = [sidecar for sidecar in sidecars if is_unfinished(sidecar)]
    changed = [sidecar for sidecar in sidecars if _has_changed(tx, main, sidecar)]
    status = main.update_status
    if not changed and not (earlier and status is None):
        if status is not None and status.is_for_sidecars and status.state in HALTED and not earlier:
            # The sidecar that has paused the update was removed, or has its former spec again.
            return write_status(tx, replace(main, spec_version=main.spec_version + 1), None)
        return main
    has_new_spec = _has_new_spec(tx, main)
    is_update = has_new_spec or any(item.update_status is None or is_forward(item) for item in (*changed, *earlier))
    status = UpdateStatus(
        UpdateState.UPDATING if is_update else UpdateState.ROLLBACK_STARTED,
        started_at=now,
        is_for_sidecars=not has_new_spec,
    )
    status = with_message(status, IN_PROGRESS if is_update else "rollback in progress")
    for sidecar in changed:
        if sidecar.update_status is None:
            tx.update(replace(sidecar, update_status=UpdateStatus(UpdateState.UPDATING)))
    return write_status(tx, replace(main, spec_version=main.spec_version + bool(changed)), status)


def _has_changed(view: View, main: Service, sidecar: Service) -> bool:
    """Return whether the sidecar has a change that no update of the groups includes yet."""
    if sidecar.update_status is not None:
        return details_of(sidecar.update_status).is_requested and is_unfinished(sidecar)
    for tasks in view.slots(main.id).values():
        last = newest(task for task in tasks if task.desired_state < TaskState.REMOVE)
        if any(has_old_sidecar(view, task, sidecar) for task in tasks if task is last or is_wanted(task)):
            return True
    return False


def _has_new_spec(view: View, main: Service) -> bool:
    """Return whether an update of the main service's own spec is unfinished or about to begin."""
    if main.update_status is None:
        return any(is_wanted(task) and has_old_spec(view, task, main) for task in view.tasks_of_service(main.id))
    return is_forward(main) and not main.update_status.is_for_sidecars
