"""Decides on which services and nodes the requests of a stack's routes may depend."""

from collections.abc import Mapping

from core.model import NodeState, Release, ReleasedService, Service, Task, TaskState
from core.settings.releases import Action, Method, Revert
from core.settings.service import settings_of
from manager.queries.conditions import serving_tasks
from manager.queries.nodes import is_silent
from manager.queries.releases import changed_services
from manager.state.store import View


def lasting_services(release: Release) -> list[ReleasedService]:
    return [item for item in changed_services(release) if not (item.is_one_shot or item.is_removed_last)]


def awaited_by_routes(view: View, release: Release, services: Mapping[str, Service]) -> dict[str, set[str]]:
    """Return, by route key, the services that must have the new version before the route is judged.

    Files often lack `depends_on`, so a route also awaits each server that is new, or down for its update.
    """
    members = lasting_services(release)
    changed = {item.name for item in members}
    missing = {item.name for item in members if _may_be_missing(view, item, services.get(item.name))}
    found: dict[str, set[str]] = {}
    for name, service in services.items():
        if routes := settings_of(service.spec).routes:
            own = changed & _with_dependencies(name, services)
            # Without a revert, an early failure would only keep the other services from their update.
            awaited = own | missing if own and release.options.revert != Revert.NEVER else changed
            for route in routes:
                found.setdefault(route.key, set()).update(awaited)
    return found


def may_fail_all(view: View, node_id: str, services: Mapping[str, Service]) -> bool:
    """Return whether a node's silence may explain the failure of all requests, and not only of its replicas' share."""
    node = view.node(node_id)
    if node is not None and node.status.state is NodeState.READY and not is_silent(node):
        return True  # it is back, and its router reports the requests from the time when it was cut off
    networks = {network.network_id for service in services.values() for network in service.spec.task.networks}
    for task in view.tasks_of_node(node_id):
        is_related = task.service_name in services or any(item.network_id in networks for item in task.spec.networks)
        if is_related and task.status.state is TaskState.RUNNING and not _has_equal(view, task):
            return True
    return False


def _has_equal(view: View, task: Task) -> bool:
    """Return whether another node can do the task's work. One with data may be a database's primary."""
    service = view.service(task.service_id)
    if service is None or any(not mount.read_only for mount in task.spec.container.mounts):
        return False
    others = (other for other in serving_tasks(view, service) if other.node_id != task.node_id)
    return any(other.is_on_trial == task.is_on_trial for other in others)


def _may_be_missing(view: View, member: ReleasedService, service: Service | None) -> bool:
    if service is None or member.action == Action.CREATE or member.plan is None:
        return True
    return member.plan.method == Method.STOP_FIRST and is_server(view, service)


def is_server(view: View, service: Service) -> bool:
    """Return whether the service names a port, or any of its tasks has opened one, even if none runs now."""
    reports = filter(None, (task.status.readiness for task in view.tasks_of_service(service.id)))
    return bool(settings_of(service.spec).ready.ports) or any(report.open_ports for report in reports)


def _with_dependencies(name: str, services: Mapping[str, Service]) -> set[str]:
    found = {name}
    queue = [name]
    while queue:
        service = services.get(queue.pop())
        new = {item.service for item in service.spec.depends_on} - found if service else set()
        found |= new
        queue += new
    return found
