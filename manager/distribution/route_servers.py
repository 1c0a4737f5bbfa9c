"""Decides which tasks get requests from routers, and on which ports."""

from collections.abc import Mapping, Sequence

from core.model import Service, Task
from core.model.routes import Route
from core.model.routing import RouteServer
from core.routes import valid_routes
from manager.ingress_network import route_address
from manager.store import View
from manager.tasks import is_dirty, is_running, is_wanted


def server_of(view: View, task: Task, service: Service, routes: Sequence[Route]) -> RouteServer | None:
    """Return the task as a server of `routes`; None unless it is running, healthy and reachable."""
    container = task.status.container
    is_healthy = container is not None and container.address != ""
    if not (is_healthy and is_wanted(task) and is_running(view, task) and (address := route_address(view, task))):
        return None
    ports = _earlier_ports(task, service, routes) if is_dirty(view, task, service) else {}
    return RouteServer(task.id, address, task.is_canary, ports)


def _earlier_ports(task: Task, service: Service, routes: Sequence[Route]) -> Mapping[str, int]:
    """Return `RouteServer.ports` for a task that an update replaces, because the update may change port or protocol."""
    previous = service.previous_spec
    # A task outlives changes of labels, so its own copy of the labels can be older than the previous spec.
    labels = previous.labels if previous is not None and previous.task == task.spec else task.spec.service_labels
    earlier = {route.key: route for route in valid_routes(labels)}
    protocols = {route.port: route.protocol for route in earlier.values()}
    published = {port.target_port for port in task.ports}
    ports = {}
    for route in routes:
        port = earlier.get(route.key, route).port
        serves = protocols[port] == route.protocol if port in protocols else port in published
        if not serves or port != route.port:
            ports[route.key] = port if serves else 0
    return ports
