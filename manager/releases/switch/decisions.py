"""The decisions of a release about its switches: it moves the clients, and ends those that fail or are in its way."""

from collections.abc import Mapping
from dataclasses import replace

from core.model import Release, ReleasedService, Service
from core.settings.releases import Method
from manager.releases.outgoing import outgoing_tasks
from manager.releases.plan.room import IN_BATCHES, reserves
from manager.releases.standing import Standing
from manager.releases.switch.steps import begin_switch, can_switch, reported_failure, switch_clients
from manager.rules.clients import is_switching
from manager.rules.nodes import may_return_soon
from manager.rules.releases import has_mark, services_of
from manager.rules.tasks import is_live, is_unplaceable, is_wanted, was_placed
from manager.rules.waits import may_still_run
from manager.scheduler.dry_run import Demand, why_no_node
from manager.scheduler.fits import fits_any_node
from manager.scheduler.requirements import current_requirements
from manager.state.store import Transaction, View
from manager.stops.guards import ROOM_WAIT
from manager.transactions.trials import promote, undo_trial

_NO_ROOM = "the nodes have no room for all new tasks, so they start in batches"


def undo_failed_switches(tx: Transaction, stack: str, now: int) -> None:
    """Give the clients back to the old tasks. This also holds for a release that reverts nothing else, or has ended."""
    for service in services_of(tx, stack).values():
        if failure := reported_failure(service):
            undo_trial(tx, service, failure, now)


def follow_method(tx: Transaction, release: Release, method: str, before: Service, service: Service, now: int) -> None:
    """Begin the planned switch of a service that has just got its spec, or end that of a superseded release."""
    if method == Method.SWITCH:
        begin_switch(tx, before, service, outgoing_tasks(tx, release), now)
    elif is_switching(service):
        promote(tx, service, f"release {release.number} continues it without a switch", now)


def switch_due(tx: Transaction, release: Release, standings: Mapping[str, Standing], now: int) -> None:
    """Give the clients to the new tasks of the switches that wait for nothing. This includes an earlier release's."""
    for name, service in services_of(tx, release.stack).items():
        standing = standings.get(name)
        is_due = can_switch(tx, service) if standing is None else standing.can_switch and not standing.waits_for
        if is_due:
            switch_clients(tx, service, now)


def give_room(tx: Transaction, release: Release, now: int) -> None:
    """Continue the switches in batches if a new task lacks the room that their old tasks hold.

    The plan has found enough room, but a node may be lost since, or another stack may have grown.
    """
    services = services_of(tx, release.stack)
    holders = {name: service for name, service in services.items() if _holds_room(tx, service)}
    if not holders or not _lacks_room(tx, release, services, now):
        return
    for service in holders.values():
        promote(tx, service, _NO_ROOM, now)
    members = (
        _in_batches(item) if item.name in holders and has_mark(release, holders[item.name]) else item
        for item in release.services
    )
    tx.change(release, services=tuple(members))


def _in_batches(member: ReleasedService) -> ReleasedService:
    limits = member.plan.task_limits if member.plan else {}
    return replace(member, plan=replace(IN_BATCHES, task_limits=frozendict(limits)))


def _holds_room(view: View, service: Service) -> bool:
    """Return whether the service has reserved room for both versions of a switch."""
    if not is_switching(service):
        return False
    placed = [task for task in view.tasks_of_service(service.id) if is_live(task) and was_placed(task)]
    return any(task.is_on_trial for task in placed) and any(map(reserves, placed))


def _lacks_room(view: View, release: Release, services: Mapping[str, Service], now: int) -> bool:
    tasks = [task for service in services.values() for task in view.tasks_of_service(service.id)]
    is_stopping = any(not is_wanted(task) and may_still_run(view, task) for task in tasks)
    if is_stopping or any(map(may_return_soon, view.nodes())):
        return False  # room may come back
    expected = {item.name for item in release.services if item.plan is None or not item.plan.unplaceable}
    for task in tasks:
        is_late = is_live(task) and is_unplaceable(task) and now >= (task.meta.created_at or now) + ROOM_WAIT
        if is_late and task.service_name in expected and has_mark(release, services[task.service_name]):
            demand = Demand(task, current_requirements(task, view), task.node_id)
            if demand.needs_room and not why_no_node(view, demand) and not fits_any_node(view, task):
                return True
    return False
