"""Decides which tasks get requests from routers, and on which ports."""

from collections.abc import Callable, Mapping, Sequence

from core.model import PortConfig, Service, Task
from core.model.router_messages import RouteServer
from core.model.routes import Route
from core.settings.service import settings_of
from manager.queries.clients import has_active_version, is_reachable, is_switching
from manager.queries.ingress_network import route_address
from manager.queries.tasks import is_dirty
from manager.state.store import View


class ServiceServers:
    """The servers of one spec version of a service. `selects` chooses other tasks than those that get requests."""

    def __init__(self, routes: Sequence[Route], selects: Callable[[View, Task, Service], bool] | None = None) -> None:
        self._selects = selects or _gets_requests
        self.routes = tuple(routes)
        self.servers: dict[str, RouteServer] = {}
        """The keys are task ids."""
        self._ports: dict[tuple[int, tuple[PortConfig, ...]], Mapping[str, int]] = {}
        """A cache for `_earlier_ports`, which is slow with many routes."""

    def update(self, view: View, service: Service, task_id: str) -> bool:
        """Add the task if it is running, healthy and reachable, or else remove it. Return whether this is a change."""
        task, old = view.task(task_id), self.servers.pop(task_id, None)
        if task is not None and self._selects(view, task, service) and (address := route_address(view, task)):
            has_share = task.is_on_trial and not is_switching(service)
            self.servers[task_id] = RouteServer(task_id, address, has_share, self._ports_of(view, task, service))
        return self.servers.get(task_id) != old

    def _ports_of(self, view: View, task: Task, service: Service) -> Mapping[str, int]:
        if not is_dirty(view, task, service):
            return {}
        key = task.spec_version, task.ports
        if key not in self._ports:
            self._ports[key] = _earlier_ports(task, service, self.routes)
        return self._ports[key]


def server_of(view: View, task: Task, service: Service, routes: Sequence[Route]) -> RouteServer | None:
    """Return the task as a server of `routes`; None if it gets no requests."""
    found = ServiceServers(routes)
    found.update(view, service, task.id)
    return found.servers.get(task.id)


def _gets_requests(view: View, task: Task, service: Service) -> bool:
    """Return whether the routers know the task. In a switch, they know one version; with steps, both."""
    if not is_reachable(view, task):
        return False
    return has_active_version(service, task) or not is_switching(service)


def _earlier_ports(task: Task, service: Service, routes: Sequence[Route]) -> Mapping[str, int]:
    """Return `RouteServer.ports` for a task that an update replaces, because the update may change port or protocol."""
    previous = service.previous_spec
    # A task outlives changes of labels, so its own copy of the labels can be older than the previous spec.
    spec = previous if previous is not None and previous.task == task.spec else task.spec
    earlier = {route.key: route for route in settings_of(spec).routes}
    protocols = {route.port: route.protocol for route in earlier.values()}
    published = {port.target_port for port in task.ports}
    ports = {}
    for route in routes:
        port = earlier.get(route.key, route).port
        serves = protocols[port] == route.protocol if port in protocols else port in published
        if not serves or port != route.port:
            ports[route.key] = port if serves else 0
    return ports
