"""Stops and starts the services of a stack.

A stop sets `Service.is_stopped` and keeps the spec, so it is no release, and no update of a spec can lose it. The
orchestrators then create no tasks, and manager.orchestrator.stop_order ends the present ones. A start clears the field,
and lets the new tasks wait for their dependencies like those of a new service. A deployment does the same for each
service in its turn.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from core.errors import FailedPrecondition, NotFound
from core.ids import IdSource
from core.model import CronResult, Service
from core.settings.service import settings_of
from manager.orchestrator.start_conditions import has_completed, with_wait
from manager.releases.restarts import check_idle, refill
from manager.rules.releases import services_of
from manager.rules.sidecars import is_sidecar, main_of, members_of
from manager.rules.stopped import awaits_first_start, with_dependencies
from manager.rules.tasks import is_live, is_wanted
from manager.rules.teams import team_of
from manager.state.store import Transaction, View
from manager.workloads.cron_runs import counted_from, with_result


def stop_services(tx: Transaction, stack: str, names: Sequence[str], by: str, now: int) -> None:
    """Stop the named services, or all. Finished migrations and jobs stay as they are."""
    services = _selected(tx, stack, names)
    for service in services:
        name = service.spec.name
        main = main_of(tx, service)
        if main is not None and main not in services:
            raise FailedPrecondition(f"cannot stop {name} alone, because it is a sidecar: stop {main.spec.name}")
        if service.trial is not None:
            raise FailedPrecondition(
                f"cannot stop {name} while it runs two versions: wait, or run `pyswarm service rollback {name}`"
            )
    for service in services:
        if not _has_finished(tx, service):
            stop_service(tx, service, by, now)


def start_services(tx: Transaction, stack: str, names: Sequence[str], by: str, ids: IdSource, now: int) -> None:
    """Start the named services with their dependencies, or all. Also start replicas that are off after a crash."""
    services = _of_same_team(tx, stack, with_dependencies(tx, _selected(tx, stack, names)).values())
    start_stopped(tx, services, by, now)
    for service in services:
        refill(tx, tx.service(service.id) or service, ids, now)


def stop_service(tx: Transaction, service: Service, by: str, now: int) -> None:
    if service.is_stopped or is_sidecar(service):
        return
    stopped = replace(service, is_stopped=True, changed_by=by, rebalance=None)
    if stopped.cron is not None:
        stopped = with_result(stopped, CronResult.STOPPED, "", now)
    for member in members_of(tx, _rescheduled(stopped, now)):
        tx.update(replace(member, has_run=not awaits_first_start(member)))


def start_stopped(tx: Transaction, services: Sequence[Service], by: str, now: int) -> None:
    """Start those of the services that are stopped."""
    started = [
        tx.change(service, is_stopped=False, changed_by=by, spec_version=service.spec_version + 1)
        for service in services
        if service.is_stopped
    ]
    for service in started:
        for member in members_of(tx, _rescheduled(service, now)):
            tx.update(with_wait(tx, member, member.has_run))


def _selected(view: View, stack: str, names: Sequence[str]) -> list[Service]:
    check_idle(view, stack)
    services = {item.spec.name: item for item in _of_same_team(view, stack, services_of(view, stack).values())}
    if unknown := set(names) - services.keys():
        raise NotFound(f"stack {stack} has no service {min(unknown)}")
    return [service for name, service in services.items() if not names or name in names]


def _of_same_team(view: View, stack: str, services: Iterable[Service]) -> list[Service]:
    """Leave out the services that only have the stack's label, so that its deployers have no rights to them."""
    return [service for service in services if team_of(view, service.spec.name) == team_of(view, stack)]


def _has_finished(view: View, service: Service) -> bool:
    may_go_on = is_live if service.spec.mode.is_job else is_wanted
    if service.cron is not None or any(map(may_go_on, view.tasks_of_service(service.id))):
        return False
    return service.halted or has_completed(view, service)


def _rescheduled(service: Service, now: int) -> Service:
    cron = settings_of(service.spec).cron
    return service if service.cron is None or cron is None else counted_from(service, cron, now)
