"""Decides which tasks are the fallback of routes during a release.

A page from before a switch may ask for an asset that only its own version has. So the routers also know the tasks of
the version without the clients, and ask them for an asset to which the other version has responded with 404.
"""

from core.model import Service, Task
from core.model.router_messages import Fallback
from core.settings.labels import STACK
from manager.routing.claims import RouteClaims
from manager.routing.servers import ServiceServers
from manager.rules.clients import has_active_version, is_switching
from manager.rules.conditions import serves
from manager.rules.releases import active_release
from manager.state.store import View


def fallback_servers(view: View, service: Service, claims: RouteClaims) -> ServiceServers | None:
    """Return an empty table for the service's tasks that are a fallback; None unless it is in a rename or a switch."""
    if service.is_passive and active_release(view, service.spec.labels.get(STACK, "")) is not None:
        routes = claims.served_by_others(service.id)
        if routes:
            return ServiceServers(routes)
    routes = claims.served(service.id)
    if routes and is_switching(service):
        return ServiceServers(routes, _stands_by)
    return None


def as_message(found: ServiceServers | None) -> Fallback | None:
    if found is None or not found.servers:
        return None
    routes = found.routes_for_servers()
    return Fallback(routes, tuple(found.servers[task_id] for task_id in sorted(found.servers)))


def _stands_by(view: View, task: Task, service: Service) -> bool:
    return serves(view, task) and not has_active_version(service, task)
