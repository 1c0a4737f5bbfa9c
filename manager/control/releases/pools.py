"""Moves connection pools to the new tasks of a switch, so that the watch sees their requests.

Only a server can end a connection without losing a request. So an old task whose node reports a pool stops early. First
a spare starts in its slot: a task with the old spec and no clients, to which a revert switches. It runs on the same
node, because only that one has checked its memory. Without a spare that serves, the old task stays for as long as a
watch without pools would keep it.
"""

from collections.abc import Mapping
from dataclasses import replace

from core.ids import IdSource
from core.model import MountType, PoolMove, Release, Service, Task, TaskSpec, TaskState
from core.settings.releases import Progress
from core.settings.service import settings_of
from core.settings.stops import StopReason
from manager.control.releases.progress import READY
from manager.control.releases.service_progress import Verdict
from manager.orchestrator.restart import is_stopping
from manager.queries.clients import is_switched, pool_move_of, tasks_with_pools
from manager.queries.conditions import serves
from manager.queries.releases import changed_services, services_of
from manager.queries.tasks import holds_slot, is_dead, is_live, is_unplaceable, neighbours, new_task, without_trial
from manager.state.store import Transaction, View
from manager.stops.gate import stop
from manager.trials.status import spares_of
from manager.trials.switch import monitor_end


def move_pools(tx: Transaction, release: Release, verdicts: Mapping[str, Verdict], ids: IdSource, now: int) -> None:
    """Take the next step once all services have the new version. Before that, old clients need the old tasks."""
    names = [item.name for item in changed_services(release) if not item.is_removed_last]
    if any(verdicts[name].progress not in READY for name in names):
        return
    services = services_of(tx, release.stack)
    changed = [services[name] for name in names if name in services]
    is_due = all(_is_past_monitor(tx, service, verdicts[service.spec.name], now) for service in changed)
    has_routes = any(settings_of(service.spec).routes for service in services.values())
    is_prolonged = is_due and any(map(pool_move_of, changed))
    switched = list(filter(is_switched, changed))
    drain_from = max((monitor_end(tx, service) for service in switched), default=0)
    wants_spares = not is_due and not _may_migrate_at_start(release, services)
    for service in switched:
        if has_routes and not is_prolonged:
            service = _add_pools(tx, service, drain_from, wants_spares, ids, now)
        _advance(tx, service, is_due, now)


def _is_past_monitor(view: View, service: Service, verdict: Verdict, now: int) -> bool:
    """Return whether the service's watch would be over without pools."""
    if is_switched(service):
        return now >= monitor_end(view, service)
    return verdict.progress is Progress.DONE


def _add_pools(
    tx: Transaction, service: Service, drain_from: int, wants_spares: bool, ids: IdSource, now: int
) -> Service:
    """Record the tasks with newly reported pools, and start one spare for each. Return the service."""
    move = pool_move_of(service) or PoolMove(drain_from=drain_from)
    found = {task.id: task for task in tasks_with_pools(tx, service) if task.id not in move.task_ids}
    if not found:
        return service
    for task in found.values():
        if wants_spares and _may_have_spare(tx, task):
            tx.create(new_task(without_trial(service), task.slot, task.node_id, ids, now, TaskState.RUNNING))
    return _store(tx, service, replace(move, task_ids=(*move.task_ids, *found), moved_at=0))


def _may_have_spare(view: View, task: Task) -> bool:
    """Return false if memory is short, or if a start of the old version could overwrite the new one's files."""
    holders = [other.id for other in neighbours(view, task) if holds_slot(other)]
    return task.status.has_room_for_spare and not _writes(task.spec) and holders == [task.id]


def _may_migrate_at_start(release: Release, services: Mapping[str, Service]) -> bool:
    """Return whether the stack has data, but no migration. A start of the old version could then restore its schema."""
    has_data = any(_writes(service.spec.task) for service in services.values())
    return has_data and not any(member.is_one_shot for member in release.services)


def _writes(spec: TaskSpec) -> bool:
    return any(not mount.read_only and mount.type is not MountType.TMPFS for mount in spec.container.mounts)


def _advance(tx: Transaction, service: Service, is_due: bool, now: int) -> None:
    move = pool_move_of(service)
    if move is None or move.moved_at:
        return
    tasks = list(filter(None, map(tx.task, move.task_ids)))
    for task in filter(is_live, tasks):
        _stop_for_spare(tx, task, is_due)
    if not any(is_stopping(tx, task, now) for task in tasks):
        _store(tx, service, replace(move, moved_at=now))


def _stop_for_spare(tx: Transaction, task: Task, is_due: bool) -> None:
    """Stop an old task if its spare serves, or if the time is up. Remove a spare that is of no use."""
    spares = spares_of(tx, task)
    for spare in spares:
        if is_dead(spare) or is_unplaceable(spare) or (is_due and not serves(tx, spare)):
            stop(tx, spare, StopReason.NOT_NEEDED, removes=True)
    if is_due or any(serves(tx, spare) for spare in spares):
        stop(tx, task, StopReason.SWITCHED)


def _store(tx: Transaction, service: Service, move: PoolMove) -> Service:
    assert service.trial is not None
    return tx.change(service, trial=replace(service.trial, pools=move))
