"""Announces the outages of a release, and what avoids them."""

from collections.abc import Mapping, Sequence

from core.model import Release, ServiceSpec, Task, TaskState
from core.model.releases import UpdatePlan
from core.settings.gaps import Exposure, Exposures, gaps_between, sites_of
from core.settings.releases import ORDER_KEY
from core.settings.service import settings_of
from manager.control.releases.update_plan.changes import GroupChange, main_name
from manager.control.releases.update_plan.methods import obstacles_of
from manager.queries.releases import services_of, unpacked
from manager.routing.ports import ports_of
from manager.state.store import View


def outages_of(view: View, release: Release) -> dict[str, str]:
    """Return a text for each main service whose restart its clients will notice. The release must not have begun."""
    wanted = unpacked(release.specs).wanted
    texts = {
        member.name: _of_restart(GroupChange(view, release, member.name), member.plan)
        for member in release.services
        if member.plan is not None and member.plan.has_outage and main_name(wanted[member.name]) == member.name
    }
    return {name: text for name, text in texts.items() if text}


def gaps_of(view: View, release: Release) -> tuple[str, ...]:
    """Return a text for each outage from a route, port or network that changes its service."""
    current = {name: service.spec for name, service in services_of(view, release.stack).items()}
    wanted = unpacked(release.specs).wanted
    return tuple(gaps_between(_exposures(view, current), _exposures(view, wanted)))


def _of_restart(change: GroupChange, plan: UpdatePlan) -> str:
    """Return the announcement; empty if the service has no clients, or is down already."""
    spec = change.service.spec
    running = [task for task in change.old_tasks.values() if task.status.state is TaskState.RUNNING]
    if not running:
        return ""
    if plan.key == "expose" and _may_listen_unseen(spec, running):
        return (
            f"{_subject(spec)}, this once: its tasks are from before the policy `safe`, and have not reported their "
            "ports. If it listens on one, name it under `expose`"
        )
    if not _has_clients(spec, running):
        return ""
    reasons = _reasons(change, plan)
    if len(reasons) == 1:
        return f"{_subject(spec)}: {reasons[0]}"
    return "\n  ".join([f"{_subject(spec)}. To avoid this, change each of these:", *reasons])


def _subject(spec: ServiceSpec) -> str:
    """Return what clients notice during the restart."""
    if sites := sites_of(spec.labels):
        return f"{', '.join(sites)} is down while {spec.name} restarts"
    return f"{spec.name} is down while it restarts"


def _reasons(change: GroupChange, plan: UpdatePlan) -> list[str]:
    if plan.lacks_room and plan.key == ORDER_KEY:
        return [f"{plan.why}. Add memory or a node. If a fresh task needs much less, write `order: start-first`"]
    if plan.lacks_room:
        return [f"{plan.why}. Add a node, or lower `{plan.key}`"]
    obstacles = list(dict.fromkeys(obstacles_of(change)))
    # That a service with a volume is also a database needs no line. Nor should a database be told to name its port.
    obstacles = [item for item in obstacles if item.is_stateful == obstacles[0].is_stateful]
    return [f"{item.why}. {item.advice}" if item.advice else item.why for item in obstacles]


def _may_listen_unseen(spec: ServiceSpec, running: Sequence[Task]) -> bool:
    """Return whether the service would get a switch if its tasks had reported an open port, but they report nothing."""
    return settings_of(spec).updates.switch and all(task.status.readiness is None for task in running)


def _has_clients(spec: ServiceSpec, running: Sequence[Task]) -> bool:
    settings = settings_of(spec)
    listens = any(task.status.readiness and task.status.readiness.open_ports for task in running)
    return bool(listens or settings.ready.ports or settings.routes or ports_of(spec))


def _exposures(view: View, specs: Mapping[str, ServiceSpec]) -> Exposures:
    needed = {item.service for spec in specs.values() for item in spec.depends_on if item.service != main_name(spec)}
    return {name: _exposure(view, spec, name in needed) for name, spec in specs.items()}


def _exposure(view: View, spec: ServiceSpec, has_dependents: bool) -> Exposure:
    published = frozenset(port.published_port for port in ports_of(spec) if port.published_port)
    networks = filter(None, (view.network(item.network_id) for item in spec.task.networks))
    return Exposure(spec.labels, published, frozenset(network.spec.name for network in networks), has_dependents)
