"""Announces the outages of a release, and what avoids them."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from core.model import Release, ServiceSpec, Task, TaskState
from core.model.releases import ReleaseResult, UpdatePlan
from core.settings.gaps import Exposure, Exposures, gaps_between, sites_of
from core.settings.releases import ORDER_KEY, REPLICAS_KEY
from core.settings.service import settings_of
from core.units import format_duration
from manager.releases.plan.changes import GroupChange, main_name
from manager.releases.plan.methods import obstacles_of
from manager.routing.holds import planned_hold
from manager.routing.ports import ports_of
from manager.rules.clients import open_ports_of
from manager.rules.conditions import serving_tasks
from manager.rules.releases import repeats_plan, services_of, unpacked
from manager.rules.tasks import replaces_tasks
from manager.rules.update_order import Obstacle
from manager.state.store import View


class _Outage(NamedTuple):
    subject: str
    """What clients notice."""
    obstacles: Sequence[Obstacle]

    def text(self) -> str:
        reasons = [f"{item.why}. {item.advice}" if item.advice else item.why for item in self.obstacles]
        if len(reasons) == 1:
            return f"{self.subject}: {reasons[0]}"
        return "\n  ".join([f"{self.subject}. To avoid this, change each of these:", *reasons])

    def without_advice(self) -> str:
        return f"{self.subject}: {self.obstacles[0].why}"


def with_announcements(view: View, release: Release, result: ReleaseResult) -> ReleaseResult:
    """Return the result with the outages that clients will notice. The release must not have begun."""
    wanted = unpacked(release.specs).wanted
    outages, repeated = {}, {}
    for member in release.services:
        if member.plan is None or not member.plan.has_outage or main_name(wanted[member.name]) != member.name:
            continue
        if outage := _of_restart(GroupChange(view, release, member.name), member.plan):
            outages[member.name] = outage.text()
            if repeats_plan(view, release, member):
                repeated[member.name] = outage.without_advice()
    current = {name: service.spec for name, service in services_of(view, release.stack).items()}
    gaps = gaps_between(_exposures(view, current), _exposures(view, wanted))
    gaps += _doubtful_ports(view, release.stack, wanted)
    return replace(result, outages=frozendict(outages), repeated_outages=frozendict(repeated), gaps=tuple(gaps))


def _doubtful_ports(view: View, stack: str, wanted: Mapping[str, ServiceSpec]) -> Iterator[str]:
    """Announce each route that gets a port which no task has shown. Only a new task would be checked on it first."""
    for name, service in services_of(view, stack).items():
        spec = wanted.get(name)
        if spec is None or replaces_tasks(service.spec.task, spec.task) or not serving_tasks(view, service):
            continue
        earlier = {route.key: route.port for route in settings_of(service.spec).routes}
        known = {*earlier.values(), *open_ports_of(view, service)}
        for route in settings_of(spec).routes:
            if route.key in earlier and route.port not in known:
                yield (
                    f"{route.key.removesuffix('/')} leads to port {route.port} at once, which no task of {name} has "
                    "reported as open. If it is wrong, requests fail until the revert"
                )


def _of_restart(change: GroupChange, plan: UpdatePlan) -> _Outage | None:
    """Return None if the service has no clients, or is down already. For one replica, the plan's line says it all."""
    spec = change.service.spec
    running = [task for task in change.old_tasks.values() if task.status.state is TaskState.RUNNING]
    if plan.key == REPLICAS_KEY or not running or not has_clients(spec, running):
        return None
    return _Outage(_subject(change.view, spec), _obstacles(change, plan))


def _subject(view: View, spec: ServiceSpec) -> str:
    """Return what clients notice during the restart."""
    sites = ", ".join(sites_of(spec.labels))
    if not sites:
        return f"{spec.name} is down while it restarts"
    hold = planned_hold(view, spec)
    if hold.duration:
        wait = format_duration(hold.duration)
        return f"{spec.name} is down while it restarts, and requests to {sites} wait for up to {wait}"
    return f"{sites} is down while {spec.name} restarts (requests do not wait, because {hold.why_not})"


def _obstacles(change: GroupChange, plan: UpdatePlan) -> list[Obstacle]:
    if plan.lacks_room and plan.key == ORDER_KEY:
        advice = "Add memory or a node. If a fresh task needs much less, write `order: start-first`"
        return [Obstacle(plan.why, plan.key, advice)]
    if plan.lacks_room:
        return [Obstacle(plan.why, plan.key, f"Add a node, or lower `{plan.key}`")]
    obstacles = list(dict.fromkeys(obstacles_of(change)))
    if any(item.is_stateful or item.key == REPLICAS_KEY for item in obstacles):  # its outage is no mistake
        return [obstacles[0]._replace(advice="")]
    return obstacles


def has_clients(spec: ServiceSpec, running: Sequence[Task]) -> bool:
    settings = settings_of(spec)
    listens = any(task.status.readiness and task.status.readiness.open_ports for task in running)
    return bool(listens or settings.ready.ports or settings.routes or ports_of(spec))


def _exposures(view: View, specs: Mapping[str, ServiceSpec]) -> Exposures:
    needed = {item.service for spec in specs.values() for item in spec.depends_on if item.service != main_name(spec)}
    return {name: _exposure(view, spec, name in needed) for name, spec in specs.items()}


def _exposure(view: View, spec: ServiceSpec, has_dependents: bool) -> Exposure:
    published = frozenset(port.published_port for port in ports_of(spec) if port.published_port)
    networks = filter(None, (view.network(item.network_id) for item in spec.task.networks))
    names = frozenset(network.spec.name for network in networks)
    return Exposure(spec.labels, published, names, has_dependents, "host" in spec.task.node_networks)
