"""Decides when the requests of a route can reach tasks that have not passed, and whose clients must wait for that."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from core.model import Release, ReleasedService, Service, Task
from core.settings.releases import Action, Method, Progress, Revert
from core.settings.service import settings_of
from manager.releases.standing import READY, Standing
from manager.rules.clients import has_active_version, keeps_old_clients
from manager.rules.conditions import serving_tasks
from manager.rules.release_contents import index_of
from manager.rules.releases import changed_services, has_mark, is_first, is_past_watch, services_of, unpacked
from manager.rules.sidecars import is_sidecar
from manager.rules.tasks import is_dirty, replaces_tasks
from manager.state.store import View


class Exposure(NamedTuple):
    services: frozenset[str] = frozenset()
    """The names of the services whose routes are judged."""
    has_outage: bool = False
    """Whether a server is down as planned. Files often lack `depends_on`, so any route may need it."""
    is_inherited: bool = False
    """Whether a superseded release has started some of the unproved tasks."""
    is_repairing: bool = False
    """Whether those tasks are being replaced."""


def judges_routes(view: View, release: Release) -> bool:
    services = services_of(view, release.stack).values()
    return not is_first(release) and any(settings_of(service.spec).routes for service in services)


def has_all_servers(release: Release, standings: Mapping[str, Standing]) -> bool:
    return not _unready(release, standings)


def exposure_of(view: View, release: Release, standings: Mapping[str, Standing]) -> Exposure:
    services = services_of(view, release.stack)
    unready = _unready(release, standings)
    if not unready:
        return Exposure(frozenset(services))
    if any(_is_down(view, release, member, services.get(member.name)) for member in unready):
        return Exposure(has_outage=True)
    if release.options.revert == Revert.NEVER:
        return Exposure()  # an early failure would only keep the other services from their update
    members = [member for member in _lasting(release) if member.name in services]
    unproved = {member.name: list(_unproved_tasks(view, release, services[member.name])) for member in members}
    servers = [services[name] for name, tasks in unproved.items() if tasks and _is_server(view, services[name])]
    ready = (member for member in members if standings[member.name].progress in READY)
    exposed = {member.name for member in ready if _has_clients(release, member, services[member.name])}
    exposed |= {name for name, tasks in unproved.items() if tasks}
    added = {member.name for member in members if member.action == Action.CREATE}
    routed = {name for name, service in services.items() if settings_of(service.spec).routes}
    exposed |= {name for name in routed - added if any(_reaches(view, services[name], item) for item in servers)}
    is_repairing = any(is_dirty(view, task, server) for server in servers for task in unproved[server.spec.name])
    is_inherited = is_repairing or any(not has_mark(release, server) for server in servers)
    return Exposure(frozenset(exposed & routed), is_inherited=is_inherited, is_repairing=is_repairing)


def with_waits_for_servers(view: View, release: Release, standings: Mapping[str, Standing]) -> dict[str, Standing]:
    """Return the standings, in which clients wait for starting services that their new tasks may need.

    A switch or rename waits for each server and added service. With other methods, the new tasks get clients as they
    start, so a service with routes waits for its turn. It only waits for added services: these wait for no others.
    """
    found = dict(standings)
    if release.watch is None or is_past_watch(release) or release.options.revert == Revert.NEVER:
        return found
    if not judges_routes(view, release):
        return found
    services = services_of(view, release.stack)
    members = _lasting(release)
    starting = [item for item in members if _is_starting(view, item, services.get(item.name), standings[item.name])]
    added = [item for item in starting if item.action == Action.CREATE]
    for member in members:
        service, standing = services.get(member.name), standings[member.name]
        if service is None or standing.waits_for:
            continue
        if standing.can_switch or service.is_passive:
            found[member.name] = replace(standing, waits_for=_not_waiting_for(member, starting))
        elif standing.progress is Progress.WAITING and settings_of(service.spec).routes and not _switches(member):
            found[member.name] = replace(standing, waits_for=_not_waiting_for(member, added))
    return found


def _not_waiting_for(member: ReleasedService, others: Sequence[ReleasedService]) -> list[str]:
    return [item.name for item in others if item is not member and member.name not in (*item.awaits, *item.after)]


def _is_starting(view: View, member: ReleasedService, service: Service | None, standing: Standing) -> bool:
    """Return whether the service will soon serve. One that waits or keeps failing may itself need the new version."""
    if service is None:
        return not standing.waits_for
    if standing.progress is not Progress.UPDATING or standing.can_switch or service.wait_reason or is_sidecar(service):
        return False
    is_canary = service.trial is not None and not service.trial.is_switch
    is_failing = standing.status is not None and any(slot.failures for slot in standing.status.slots)
    if is_canary or is_failing or standing.is_testable:
        return False
    return member.action == Action.CREATE or _is_server(view, service)


def _switches(member: ReleasedService) -> bool:
    return member.plan is None or member.plan.method in ("", Method.SWITCH)


def _lasting(release: Release) -> list[ReleasedService]:
    return [item for item in changed_services(release) if not (item.is_one_shot or item.is_removed_last)]


def _unready(release: Release, standings: Mapping[str, Standing]) -> list[ReleasedService]:
    return [member for member in _lasting(release) if standings[member.name].progress not in READY]


def _is_down(view: View, release: Release, member: ReleasedService, service: Service | None) -> bool:
    if service is None or member.action in (Action.CREATE, Action.REMOVE):
        return bool(index_of(release).in_conflict)
    is_planned = member.was_stopped or member.plan is None or member.plan.has_outage
    return is_planned and _is_server(view, service) and not serving_tasks(view, service)


def _unproved_tasks(view: View, release: Release, service: Service) -> Iterator[Task]:
    """Yield the tasks with clients that a revert would replace. A canary update judges its own tasks."""
    earlier = unpacked(release.specs).earlier.get(service.spec.name)
    if earlier is None:
        return
    proved = earlier.task
    if not release.options.is_restart:  # other releases keep the service's counter
        proved = replace(proved, force_update=service.spec.task.force_update)
    for task in serving_tasks(view, service):
        if has_active_version(service, task) and replaces_tasks(proved, task.spec):
            yield task


def _has_clients(release: Release, member: ReleasedService, service: Service) -> bool:
    """Return false for an added service, unless it has taken over. Nothing has worked on its routes before."""
    if member.action != Action.CREATE:
        return True
    return not service.is_passive and bool(index_of(release).removed_last)


def _reaches(view: View, client: Service, server: Service) -> bool:
    """Return whether the client's tasks get the server's new ones. After a switch, old tasks keep reaching old ones."""
    old_clients = server.trial.old_clients if server.trial and keeps_old_clients(server) else ()
    tasks = (task for task in serving_tasks(view, client) if has_active_version(client, task))
    return any(task.id not in old_clients for task in tasks)


def _is_server(view: View, service: Service) -> bool:
    """Return whether the service names a port, or any of its tasks has opened one, even if none runs now."""
    reports = filter(None, (task.status.readiness for task in view.tasks_of_service(service.id)))
    return bool(settings_of(service.spec).ready.ports) or any(report.open_ports for report in reports)
