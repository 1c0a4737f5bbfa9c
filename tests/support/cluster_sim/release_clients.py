"""The rules for what the clients of a stack get after each log entry, by the tables that nodes receive.

- An address that has led to a ready task keeps one, unless the plan has announced the outage or a fault took the task.
  The silence of a node is no such fault.
- In a switch or a rename, an address never leads to two versions at once.
- The route and the published port lead to the same tasks.
- In a switch, only an old task with a pool stops: after the monitor period.
- No running task is restarted that has the version which its service should have, as after the revert of a switch.
"""

from collections import Counter
from collections.abc import Iterable

from core.model import Availability, NetworkPeer, Service, Task, TaskState
from core.settings.releases import State
from core.settings.service import settings_of
from manager.networks.ingress_state import IngressTable
from manager.networks.network_state import NetworkTable
from manager.releases.switch.steps import monitor_end
from manager.routing.router_state import RouterTable
from manager.rules.nodes import is_lost
from manager.rules.releases import is_past_watch, newest_release, releases_of, services_of
from manager.state.store import Commit, EventKind, Store
from tests.support.cluster_sim.log_rules import is_live

HOST = "shop.test"
PUBLISHED_PORT = 8080
NETWORK = "net"
ROUTE = f"the route {HOST}"
PORT = f"the port {PUBLISHED_PORT}"

Served = dict[str, list[Task]]
"""Maps the route, the port and the names of services to the tasks that they lead to."""


class ClientRules:
    """Checks every log entry that `store` applies."""

    def __init__(self, store: Store, outcomes: Counter[str]) -> None:
        self._store = store
        self._outcomes = outcomes
        self._routes = RouterTable(store, store.index)
        self._ports = IngressTable(store, store.index)
        self._networks = NetworkTable(store, store.index)
        self.served: Served = {}
        self.wants_maintenance = False
        self.may_remove = False
        """Whether users remove the stack. Until then, each of its states has the route and the port."""
        store.watch(self._read)

    def _read(self, commit: Commit) -> None:
        for table in (self._routes, self._ports, self._networks):
            table.observe(self._store, commit.events, commit.index)
        before = self.served
        self.served = self._read_tables()
        for address, tasks in before.items():
            if tasks and not self.served.get(address):
                self._check_outage(address, tasks)
        for address, tasks in self.served.items():
            self._check_versions(address, tasks)
        assert _ids(self.served[ROUTE]) == _ids(self.served[PORT]), "the route and the port lead to different tasks"
        for kind, item, old in commit.events:
            if isinstance(item, Task) and kind is EventKind.UPDATE and is_live(old) and not is_live(item):
                self._check_stop(item)

    def _read_tables(self) -> Served:
        task_ids: dict[str, list[str]] = {ROUTE: [], PORT: []}
        for message in self._routes.messages_since(-1):
            for service in message.router_change.services:
                if any(route.host == HOST for route in service.routes):
                    assert service.HasField("maintenance") == self.wants_maintenance, "the maintenance has changed"
                    task_ids[ROUTE] += [server.task_id for server in service.servers]
        for port in self._ports.state().ports:
            if port.published_port == PUBLISHED_PORT:
                task_ids[PORT] += [backend.task_id for backend in port.backends]
        for peers in self._networks._peers.values():
            peer = peers.get(NETWORK)
            service = self._store.service(peer.service_id) if peer and self._leads_to(peer) else None
            if service is not None:
                task_ids.setdefault(service.spec.name, []).append(peer.task_id)
        return {address: list(map(self._store.task, ids)) for address, ids in task_ids.items()}

    def _leads_to(self, peer: NetworkPeer) -> bool:
        """Return whether the service's name leads to the peer, for a withdrawn service at least for old clients."""
        release = newest_release(self._store, "shop")
        if release is None or release.state != State.RUNNING or release.watch is None:
            return peer.serving
        return peer.serving or (peer.service_id in release.watch.withdrawn and peer.serves_old_clients)

    def _check_outage(self, address: str, tasks: list[Task]) -> None:
        """`tasks` are those that the address has led to until this entry."""
        if all(map(self._is_taken_by_fault, tasks)):
            self._outcomes["outage by a fault"] += 1
        else:
            assert not self._is_wanted(address), f"{address} has lost its last ready tasks: {_ids(tasks)}"

    def _is_taken_by_fault(self, task: Task) -> bool:
        """Return whether the task has ended by itself, or was stopped because its node is lost, drained or removed."""
        stored = self._store.task(task.id)
        if stored is not None and stored.status.state > TaskState.RUNNING:
            return True
        node = self._store.node(task.node_id)
        is_stopped = stored is None or not is_live(stored)
        return is_stopped and (is_lost(node) or node.spec.availability is Availability.DRAIN)

    def _is_wanted(self, address: str) -> bool:
        """Return false if a user has scaled the address's service to 0, or if its removal is due."""
        if self.may_remove:
            return False
        services = services_of(self._store, "shop")
        if address in (ROUTE, PORT):
            owners = [item for item in services.values() if settings_of(item.spec).routes and not item.is_passive]
            return not owners or any(owner.spec.replicas != 0 for owner in owners)
        if address in services:
            return services[address].spec.replicas != 0
        release, *earlier = releases_of(self._store, "shop")
        if earlier and is_past_watch(earlier[0]) and address in (item.name for item in earlier[0].removed):
            return False  # a new deployment has completed the previous release
        is_announced = any(member.name == address and member.conflict for member in release.services)
        return not (is_announced or is_past_watch(release) or release.state == State.REVERTING)

    def _check_versions(self, address: str, tasks: list[Task]) -> None:
        service_ids = {task.service_id for task in tasks}
        assert len(service_ids) <= 1, f"{address} leads to two services: {_ids(tasks)}"
        if any(self._store.service(service_id).trial for service_id in service_ids):
            is_one_version = all(task.spec.container == tasks[0].spec.container for task in tasks)
            assert is_one_version, f"{address} leads to two versions in a switch: {_ids(tasks)}"

    def _check_stop(self, task: Task) -> None:
        """Check a task that this entry has stopped. Tasks of a service that is scaled down are removed instead."""
        service = self._store.service(task.service_id)
        if service is None or task.is_on_trial or settings_of(service.spec).ready.ports is None:
            return  # only servers have a readiness check
        if task.desired_state is not TaskState.SHUTDOWN or task.status.state is not TaskState.RUNNING:
            return
        if task.is_leaving or self._is_taken_by_fault(task):
            return
        if service.trial is not None and service.trial.share and task.status.has_pool:
            self._check_pool_move(task, service)
        elif service.trial is not None:  # a second deployment keeps the version that has the clients, and no older one
            kept = service.previous_spec.task
            is_kept = (task.spec.container, task.spec.force_update) == (kept.container, kept.force_update)
            assert not is_kept, f"the old task {task.id} stops during a switch"
        others = self._store.tasks_of_slot(service.id, task.slot)
        is_surplus = any(is_live(other) and other.status.state is TaskState.RUNNING for other in others)
        wanted = service.spec.task
        is_current = (task.spec.container, task.spec.force_update) == (wanted.container, wanted.force_update)
        assert is_surplus or not is_current, f"{task.id} is restarted, although it has the version of its service"

    def _check_pool_move(self, task: Task, service: Service) -> None:
        is_due = task.meta.updated_at >= monitor_end(self._store, service)
        assert is_due, f"the old task {task.id} stops before the end of the monitor period"
        self._outcomes["pool moved"] += 1


def _ids(tasks: Iterable[Task]) -> list[str]:
    return sorted(task.id for task in tasks)
