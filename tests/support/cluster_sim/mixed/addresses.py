"""Where the route and the services' names lead, by the tables that routers and nodes receive."""

from collections.abc import Callable

from core.model import Task
from manager.networks.network_state import NetworkTable
from manager.routing.router_state import RouterTable
from manager.state.store import Commit
from tests.support.cluster_sim.mixed.specs import HOST, JOBS, TESTS, WEB, is_in_stack
from tests.support.cluster_sim.mixed.world import MixedWorld

Served = dict[str, dict[str, Task]]
"""Maps the names of services to the tasks that get their clients, by id. For `web`, these are the route's tasks."""


class Addresses:
    def __init__(self, world: MixedWorld) -> None:
        self.served: Served = {}
        self.on_change: list[Callable[[str, list[Task], list[Task]], None]] = []
        """The functions get a service's name, and its tasks before and after a log entry."""
        self._world = world
        self._view = world.view
        self._routes = RouterTable(self._view, self._view.index)
        self._networks = NetworkTable(self._view, self._view.index)

    def tasks_of(self, name: str) -> list[Task]:
        return list(self.served.get(name, {}).values())

    def reached_by(self, client: Task, name: str) -> list[Task]:
        """Return the tasks to which a service's name leads for the client. After a switch, these may be old ones."""
        service = self._view.service_by_name(name)
        client = self._view.task(client.id) or client
        if service and client.release_id:
            peers = (peer for peers in self._networks._peers.values() for peer in peers.values())
            own = (peer for peer in peers if (peer.service_id, peer.release_id) == (service.id, client.release_id))
            if new := sorted({peer.task_id for peer in own if peer.serves_own_release}):
                return list(map(self._view.task, new))
        entries = self._networks._services.get(service.id, {}).values() if service else ()
        if not any(client.id in entry.old_clients for entry in entries):
            return self.tasks_of(name)
        peers = (peer for peers in self._networks._peers.values() for peer in peers.values())
        old = sorted({peer.task_id for peer in peers if peer.service_id == service.id and peer.serves_old_clients})
        return list(map(self._view.task, old)) or self.tasks_of(name)

    def read(self, commit: Commit) -> None:
        tables = (self._routes, self._networks)
        for table in tables:
            table.observe(self._view, commit.events, commit.index)
        if all(table.version != commit.index for table in tables):
            return
        before = self.served
        self.served = self._read_names() | {WEB: self._read_route()}
        for name in sorted(before.keys() | self.served.keys()):
            self._compare(name, before.get(name, {}), self.served.get(name, {}))

    def _read_names(self) -> Served:
        served: Served = {}
        for task_id, peers in sorted(self._networks._peers.items()):
            task = self._view.task(task_id)
            if task is None or not is_in_stack(task) or task.service_name in (*JOBS, *TESTS):
                continue
            if any(peer.serving for peer in peers.values()):
                served.setdefault(task.service_name, {})[task_id] = task
        return served

    def _read_route(self) -> dict[str, Task]:
        services = (item for message in self._routes.messages_since(-1) for item in message.router_change.services)
        routed = [service for service in services if any(route.host == HOST for route in service.routes)]
        task_ids = sorted(server.task_id for service in routed for server in service.servers)
        return {task_id: self._view.task(task_id) for task_id in task_ids}

    def _compare(self, name: str, before: dict[str, Task], after: dict[str, Task]) -> None:
        if before.keys() == after.keys():
            return
        shown = ", ".join(f"{task.slot}.{int(task.id)}" for task in after.values())
        self._world.story.tell(f"{name} leads to {shown or 'no task'}", name)
        for notify in self.on_change:
            notify(name, list(before.values()), list(after.values()))
