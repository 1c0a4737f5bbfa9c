"""Moves connection pools to the new tasks of a switch, so that the watch sees their requests.

Only a server can end a connection without losing a request. So an old task whose node reports a pool stops when a
watch without pools would end. The watch then begins again.
"""

from collections.abc import Mapping
from dataclasses import replace

from core.model import PoolMove, Release, Service
from core.settings.releases import Progress
from core.settings.service import settings_of
from core.settings.stops import StopReason
from manager.orchestrator.restart import is_stopping
from manager.releases.standing import READY, Standing
from manager.releases.switch.steps import monitor_end
from manager.rules.clients import is_switched, pool_move_of, tasks_with_pools
from manager.rules.releases import changed_services, services_of
from manager.rules.tasks import is_live
from manager.state.store import Transaction, View
from manager.stops.gate import stop


def move_pools(tx: Transaction, release: Release, standings: Mapping[str, Standing], now: int) -> None:
    """Take the next step once all services have the new version. Before that, old clients need the old tasks."""
    names = [item.name for item in changed_services(release) if not item.is_removed_last]
    if any(standings[name].progress not in READY for name in names):
        return
    services = services_of(tx, release.stack)
    changed = [services[name] for name in names if name in services]
    if not all(_is_past_monitor(tx, service, standings[service.spec.name], now) for service in changed):
        return
    has_routes = any(settings_of(service.spec).routes for service in services.values())
    may_begin = has_routes and not any(map(pool_move_of, changed))
    for service in filter(is_switched, changed):
        move = pool_move_of(service)
        if may_begin and (pooled := tasks_with_pools(tx, service)):
            move = PoolMove(tuple(task.id for task in pooled))
        if move is not None and not move.moved_at:
            _advance(tx, service, move, now)


def _is_past_monitor(view: View, service: Service, standing: Standing, now: int) -> bool:
    """Return whether the service's watch would be over without pools."""
    if is_switched(service):
        return now >= monitor_end(view, service)
    return standing.progress is Progress.DONE


def _advance(tx: Transaction, service: Service, move: PoolMove, now: int) -> None:
    """Stop the tasks with pools, and record when they have ended."""
    assert service.trial is not None
    for task in filter(is_live, filter(None, map(tx.task, move.task_ids))):
        stop(tx, task, StopReason.SWITCHED)
    if not any(is_stopping(tx, task, now) for task in filter(None, map(tx.task, move.task_ids))):
        move = replace(move, moved_at=now)
    if move != service.trial.pools:
        tx.change(service, trial=replace(service.trial, pools=move))
