"""A `Shop` whose stack has a network, routes and published ports, and which shows what its clients would get."""

from dataclasses import replace

from core.model import (
    EndpointSpec,
    NetworkReference,
    NetworkSpec,
    PortConfig,
    Readiness,
    ReadyState,
    ServiceSpec,
    Task,
    TaskState,
)
from core.model.routes import Route
from core.settings import ready, updates
from core.settings.routes import route_labels
from manager.networks.ingress_state import IngressTable
from manager.networks.network_state import NetworkTable
from manager.routing.requests.request_log import RequestLog, from_sums
from manager.routing.router_state import RouterTable
from manager.transactions.networks import create_network
from tests.support.memory.releases import server
from tests.support.memory.router_cluster import RouterCluster
from tests.support.memory.shop import Shop

PORT = 8000
SAFE_LABELS = {ready.LABEL: str(PORT), updates.SWITCH: "true", updates.DRAIN_TIMEOUT: "30s"}


def app(name: str, image: str, replicas: int = 1, host: str = "", port: int = 0, **fields) -> ServiceSpec:
    """Return a server with the labels of the policy `safe`. `host` adds a route, and `port` a published port."""
    labels = SAFE_LABELS | route_labels([Route(host, port=PORT, tls="off")] if host else []) | fields.pop("labels", {})
    ports = (PortConfig(target_port=PORT, published_port=port),) if port else ()
    spec = server(name, image, replicas, labels=labels, endpoint=EndpointSpec(ports=ports), **fields)
    return replace(spec, task=replace(spec.task, networks=(NetworkReference("net"),)))


class Site(Shop, RouterCluster):
    """Tasks listen on PORT, except those of the images `deaf:*`. The tables are those that nodes receive."""

    def __init__(self) -> None:
        super().__init__()
        self.write(lambda tx: create_network(tx, "net", NetworkSpec(name="net")))
        self.settle()
        view = self._view = self.follower  # a change of the leader swaps the two stores
        self._routes = RouterTable(view, view.index)
        self._ports = IngressTable(view, view.index)
        self._networks = NetworkTable(view, view.index)
        self.seen: list[tuple[list[str], ...]] = []
        """Each change of what the route shop.test and the port 8080 lead to."""
        self.unrouted: list[str] = []
        """The ids of the tasks that have left the routers' state, and so wait for the routers before they stop."""
        view.watch(self._follow)

    def _follow(self, commit) -> None:
        self.unrouted += self._routes.observe(self._view, commit.events, commit.index)
        for table in (self._ports, self._networks):
            table.observe(self._view, commit.events, commit.index)
        now = (self.of_route(), self.of_port())
        if self.seen[-1:] != [now]:
            self.seen.append(now)

    def report_status(self, node_id, task_id, status) -> None:
        task = self.task(task_id)
        if status.state > TaskState.RUNNING and task.status.readiness:  # an agent keeps its last report
            status = replace(status, readiness=task.status.readiness)
        elif ready.LABEL in task.spec.service_labels and status.state >= TaskState.RUNNING:
            listening = Readiness(ReadyState.READY, PORT, open_ports=(PORT,))
            is_deaf = task.spec.container.image.startswith("deaf:")
            status = replace(status, readiness=Readiness(port=PORT) if is_deaf else listening)
        super().report_status(node_id, task_id, status)

    def of_route(self, host: str = "shop.test") -> list[str]:
        """Return the image of each task that the routers send the host's requests to."""
        services = [item for message in self._routes.messages_since(-1) for item in message.router_change.services]
        owners = [item for item in services if any(route.host == host for route in item.routes)]
        return self._images(server.task_id for item in owners for server in item.servers)

    def fallback_of_route(self, host: str = "shop.test") -> list[str]:
        """Return the image of each task that the routers ask for the host's assets after a 404."""
        services = [item for message in self._routes.messages_since(-1) for item in message.router_change.services]
        found = [item.fallback for item in services if any(route.host == host for route in item.fallback.routes)]
        return self._images(server.task_id for fallback in found for server in fallback.servers)

    def of_port(self, number: int = 8080) -> list[str]:
        ports = [port for port in self._ports.state().ports if port.published_port == number]
        return self._images(backend.task_id for port in ports for backend in port.backends)

    def of_name(self, name: str) -> list[str]:
        peers = [peers["net"] for peers in self._networks._peers.values() if "net" in peers]
        return self._images(peer.task_id for peer in peers if peer.serving and peer.service_id == self.named(name).id)

    def reached_by(self, task: Task, name: str) -> list[str]:
        """Return the images to which the service's name leads for the task."""
        service_id = self.named(name).id
        peers = [peers["net"] for peers in self._networks._peers.values() if "net" in peers]
        release_id = (self._view.task(task.id) or task).release_id
        own = (peer for peer in peers if (peer.service_id, peer.release_id) == (service_id, release_id))
        if new := [peer.task_id for peer in own if peer.serves_own_release]:
            return self._images(new)
        old = [peer.task_id for peer in peers if peer.serves_old_clients and peer.service_id == service_id]
        if old and task.id in self._networks._services[service_id]["net"].old_clients:
            return self._images(old)
        return self.of_name(name)

    def _images(self, task_ids) -> list[str]:
        return sorted(self._view.task(task_id).spec.container.image for task_id in task_ids)

    def running_images(self, name: str) -> list[str]:
        tasks: list[Task] = self.running(self.named(name).id)
        return sorted(task.spec.container.image for task in tasks)

    def logs_of(self, name: str) -> list[RequestLog]:
        return list(self._traffic_of(self.named(name).id).logs.values())

    def run_until_change(self) -> None:
        """Advance the clock until the route shop.test leads to other images."""
        before = self.of_route()
        while self.of_route() == before:
            self.run(1)

    def request(self, name: str, requests: int, errors: int = 0) -> None:
        """Let the routers report requests to a service, and advance the clock by one second."""
        self.report_requests(self.named(name).id, [item.outcome for item in from_sums(requests, errors, self.now)])
        self.run(1)
