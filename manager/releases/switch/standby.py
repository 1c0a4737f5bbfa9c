"""Keeps the tasks of the last proved version while a second release switches from an unproved one.

A switch knows two versions: the one with the clients, and the new one. So the proved tasks get `Task.is_standby`,
which hides them from clients and orchestrators. They are not restarted. A revert gives them their slots back.
"""

from dataclasses import replace

from core.model import Release, ReleasedService, Service, Task
from core.settings.releases import State
from core.settings.stops import StopReason
from manager.releases.plan.changes import GroupChange
from manager.rules.clients import is_switching
from manager.rules.conditions import serves
from manager.rules.releases import active_release, has_mark, is_past_watch, services_of
from manager.rules.tasks import is_dirty, is_live
from manager.state.store import Transaction, View
from manager.stops.gate import reason_to_leave, stop


def plan_standby(tx: Transaction, release: Release, member: ReleasedService, service: Service) -> None:
    """Keep or stop the proved tasks as planned. Call this before the service gets the release's spec."""
    is_planned = member.plan is not None and member.plan.keeps_standby
    kept = GroupChange(tx, release, member.name).proved if is_planned else []
    for task in _on_standby(tx, service):
        if task not in kept:
            stop(tx, task, StopReason.SWITCHED)
    for task in kept:
        tx.change(task, is_standby=True)


def end_standby(tx: Transaction, stack: str) -> None:
    """Give the tasks on standby their slots back after a revert, and stop those that no revert can use."""
    for service in services_of(tx, stack).values():
        for task in _on_standby(tx, service):
            restored = replace(task, is_standby=False)
            if reason_to_leave(tx, task) is not None:
                stop(tx, task, StopReason.SWITCHED)
            elif service.trial is None and not is_dirty(tx, task, service) and serves(tx, restored):
                tx.update(restored)
            elif not _may_be_reverted(active_release(tx, stack), service):
                stop(tx, task, StopReason.SWITCHED)


def _on_standby(view: View, service: Service) -> list[Task]:
    return [task for task in view.tasks_of_service(service.id) if task.is_standby and is_live(task)]


def _may_be_reverted(release: Release | None, service: Service) -> bool:
    if release is None or is_past_watch(release):
        return False
    if release.state == State.REVERTING:
        return not has_mark(release, service, is_revert=True)
    return is_switching(service)
