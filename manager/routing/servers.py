"""Decides which tasks get requests from routers, and on which ports."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from core.model import PortConfig, Service, Task
from core.model.router_messages import RouteServer
from core.model.routes import Route
from core.settings.service import settings_of
from manager.rules.clients import has_active_version, is_reachable, is_switching
from manager.rules.ingress_network import route_address
from manager.rules.tasks import is_dirty
from manager.state.store import View


class _Differences(NamedTuple):
    """How a task that an update replaces differs from the routes."""

    ports: Mapping[str, int]
    """As in `RouteServer`."""
    other_strip: frozenset[str]


class ServiceServers:
    """The servers of one spec version of a service. `selects` chooses other tasks than those that get requests."""

    def __init__(self, routes: Sequence[Route], selects: Callable[[View, Task, Service], bool] | None = None) -> None:
        self._selects = selects or _gets_requests
        self.routes = tuple(routes)
        self.servers: dict[str, RouteServer] = {}
        """The keys are task ids."""
        self._differences: dict[tuple[int, tuple[PortConfig, ...]], _Differences] = {}
        """A cache for `_differences`, which is slow with many routes."""
        self._other_strip: dict[str, frozenset[str]] = {}
        """Maps the ids of servers to the keys of the routes whose `strip` has changed with their update."""

    def routes_for_servers(self) -> tuple[Route, ...]:
        """Return the routes. One keeps its earlier `strip` while only tasks from before that change serve it."""
        keys = frozenset.intersection(*self._other_strip.values()) if self._other_strip else frozenset()
        return tuple(replace(route, strip=not route.strip) if route.key in keys else route for route in self.routes)

    def update(self, view: View, service: Service, task_id: str) -> bool:
        """Add the task if it is running, healthy and reachable, or else remove it. Return whether this is a change."""
        task, old = view.task(task_id), self.servers.pop(task_id, None)
        old_strip = self._other_strip.pop(task_id, None)
        if task is not None and self._selects(view, task, service) and (address := route_address(view, task)):
            has_share = task.is_on_trial and not is_switching(service)
            differences = self._differences_of(view, task, service)
            self.servers[task_id] = RouteServer(task_id, address, has_share, frozendict(differences.ports))
            self._other_strip[task_id] = differences.other_strip
        return self.servers.get(task_id) != old or self._other_strip.get(task_id) != old_strip

    def _differences_of(self, view: View, task: Task, service: Service) -> _Differences:
        if not is_dirty(view, task, service):
            return _Differences({}, frozenset())
        key = task.spec_version, task.ports
        if key not in self._differences:
            self._differences[key] = _differences(task, service, self.routes)
        return self._differences[key]


def server_of(view: View, task: Task, service: Service, routes: Sequence[Route]) -> RouteServer | None:
    """Return the task as a server of `routes`; None if it gets no requests."""
    found = ServiceServers(routes)
    found.update(view, service, task.id)
    return found.servers.get(task.id)


def _gets_requests(view: View, task: Task, service: Service) -> bool:
    """Return whether the routers know the task. In a switch, they know one version; with steps, both."""
    if task.is_standby or not is_reachable(view, task):
        return False
    return has_active_version(service, task) or not is_switching(service)


def _differences(task: Task, service: Service, routes: Sequence[Route]) -> _Differences:
    """Compare the routes with those of a task that an update replaces, which may change port, protocol or `strip`."""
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
    other_strip = frozenset(route.key for route in routes if earlier.get(route.key, route).strip != route.strip)
    return _Differences(ports, other_strip)
