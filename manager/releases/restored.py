"""Decides which one-shot services run in a restored cluster. Those that had finished stay finished.

A volume's backup can be older than the last migration. If that is restored too, the migration that serves runs again.
"""

from collections.abc import Sequence
from dataclasses import replace

from core.model import Release, Service, ServiceMode, Task, TaskState
from core.settings.labels import STACK
from core.settings.releases import Action, Revert, State
from manager.orchestrator.start_conditions import has_completed, with_wait
from manager.releases.one_shots import ran_to_completion
from manager.rules.releases import is_first, releases_of, without_restarts
from manager.rules.sidecars import is_sidecar
from manager.rules.tasks import ended_by_itself, is_dead, is_live
from manager.state.store import Transaction, View
from manager.storage.migrations import awaited_by, is_awaited, lacks_home, replaced_volumes

_IN_EFFECT = (State.WAITING, State.RUNNING, State.SUCCEEDED)


def delete_unfinished_tasks(tx: Transaction) -> None:
    """Delete all tasks, except for those that show the results of one-shot services."""
    one_shots = _one_shots_in(tx)
    finished = {item.id for item in one_shots if _stays_finished(tx, item)}
    jobs = {item.id for item in one_shots if item.spec.mode is ServiceMode.REPLICATED_JOB}
    for task in list(tx.tasks()):
        is_done_slot = task.service_id in jobs and task.status.state is TaskState.COMPLETE
        if not (is_done_slot or (task.service_id in finished and is_dead(task))):
            tx.delete(Task, task.id)
    for service in one_shots:
        if service.id in finished and service.spec.mode is ServiceMode.GLOBAL_JOB:
            tx.change(service, halted=True)  # all nodes are new, so it would run on each
    _hold_back(tx, [item for item in one_shots if item.id not in finished])


def _stays_finished(view: View, service: Service) -> bool:
    tasks = list(view.tasks_of_service(service.id))
    if any(map(is_live, tasks)):
        return False
    return has_completed(view, service) or any(map(ended_by_itself, tasks))


def repeat_migrations(tx: Transaction) -> None:
    """Run the migrations again whose volumes are being restored, or start empty because they have no home."""
    migrations = [item for item in _one_shots_in(tx) if is_awaited(tx, item) and has_completed(tx, item)]
    due = [item for item in migrations if replaced_volumes(tx, item) or lacks_home(tx, item)]
    for service in due:
        for task in list(tx.tasks_of_service(service.id)):
            tx.delete(Task, task.id)
    _hold_back(tx, due)


def _one_shots_in(view: View) -> list[Service]:
    """Return the services that run to completion. Call this while their tasks exist."""
    awaited = _awaited_in(view)

    def is_one_shot(service: Service) -> bool:
        if service.cron is not None or is_sidecar(service):
            return False
        is_marked = service.release is not None and service.release.is_one_shot
        return is_marked or service.spec.mode.is_job or service.spec.name in awaited or ran_to_completion(view, service)

    return list(filter(is_one_shot, view.services()))


def _hold_back(tx: Transaction, one_shots: Sequence[Service]) -> None:
    """Halt the one-shot services of undone releases, and let the others wait for their dependencies.

    Call this after the tasks were deleted. Other services do not wait, so a migration that fails causes no outage.
    """
    awaited = _awaited_in(tx)
    halted = {item.spec.name for item in one_shots if item.halted or _is_undone(tx, item, item.spec.name in awaited)}
    while blocked := {item.spec.name for item in one_shots if awaited_by(item) & halted} - halted:
        halted |= blocked
    for service in one_shots:
        if service.spec.name in halted:
            # Without its tasks, only the mark keeps a rollback from running the service.
            mark = replace(service.release, is_one_shot=True) if service.release else None
            tx.change(service, halted=True, wait_reason="", is_blocked=False, release=mark)
        else:
            tx.update(with_wait(tx, service))


def _is_undone(view: View, service: Service, is_awaited: bool) -> bool:
    """Return whether the service has the spec of a release that was reverted or rolled back."""
    if service.release is None:
        return False
    releases = without_restarts(releases_of(view, service.spec.labels.get(STACK, "")))
    for release in releases:
        if release.id == service.release.id:
            return not (service.release.is_revert or _keeps_its_specs(release))
        if not _keeps_its_specs(release):
            continue
        action = next((item.action for item in release.services if item.name == service.spec.name), None)
        if action == Action.SKIP:
            return True
        if action == Action.KEEP and is_awaited and not release.is_rollback:
            return False  # a later deployment relies on the same migration
    return not any(map(_keeps_its_specs, releases))  # the service's own release is no longer stored


def _keeps_its_specs(release: Release) -> bool:
    if release.state in (State.REVERTING, State.REVERTED):
        return False
    return release.state in _IN_EFFECT or release.options.revert == Revert.NEVER or is_first(release)


def _awaited_in(view: View) -> set[str]:
    return {name for service in view.services() for name in awaited_by(service)}
