"""Finds the nodes of another version, and the services whose changes wait for their upgrade.

Such a node learns of no change. It keeps its tasks, and sends its clients to the tasks that it knew when the upgrade
began. So these tasks must not be replaced.
"""

from dataclasses import dataclass
from typing import Self

from core.model import Node, Service, Task
from core.words import shortened
from manager.rules.conditions import serves
from manager.rules.ingress_network import ingress_bindings, needs_route_address
from manager.rules.last_servers import last_servers, may_need, servers_on
from manager.rules.nodes import hostname_of, is_outdated
from manager.rules.releases import services_of
from manager.rules.tasks import is_dead
from manager.state.store import View

_LONGEST_LIST = 100
"""In bytes."""


@dataclass(frozen=True)
class OutdatedNodes:
    """Describes these nodes at one moment. The leader replaces its controllers when the set of them changes."""

    names: tuple[str, ...] = ()
    since: int = 0
    """The latest time (ns) up to which one of them has got changes."""
    service_ids: frozenset[str] = frozenset()
    """The services of their tasks."""
    network_ids: frozenset[str] = frozenset()
    """The networks of their tasks."""

    @classmethod
    def of(cls, view: View) -> Self:
        nodes = _outdated_nodes(view)
        tasks = [task for node in nodes for task in view.tasks_of_node(node.id) if not is_dead(task)]
        return cls(
            names=tuple(sorted(map(hostname_of, nodes))),
            since=max((node.other_version_since for node in nodes), default=0),
            service_ids=frozenset(task.service_id for task in tasks),
            network_ids=frozenset(network.network_id for task in tasks for network in task.spec.networks),
        )

    def hold_up(self, service: Service) -> bool:
        """Return whether these nodes run tasks of the service, or may send clients to its tasks."""
        if service.id in self.service_ids:
            return True
        if not 0 < service.meta.created_at <= self.since:  # they do not know the service
            return False
        specs = [spec.task for spec in (service.spec, service.previous_spec) if spec is not None]
        is_on_all_nodes = bool(ingress_bindings(service)) or any(map(needs_route_address, specs))
        network_ids = {network.network_id for spec in specs for network in spec.networks}
        return is_on_all_nodes or not network_ids.isdisjoint(self.network_ids)

    def hold_up_stack(self, view: View, stack: str) -> bool:
        return bool(self.names) and any(map(self.hold_up, services_of(view, stack).values()))

    @property
    def awaited_upgrade(self) -> str:
        """A text such as `w1, w2 must be upgraded first`."""
        names = shortened(", ".join(self.names), _LONGEST_LIST)
        return f"{names} must be upgraded first"


def needed_on_outdated_node(view: View, task: Task) -> Task | None:
    """Return a task on such a node that the new task may need. It could not answer, so the new task must not start.

    If no other task of the new one's service works, a start is better than none, unless all its connections would fail.
    """
    node_ids = [node.id for node in _outdated_nodes(view)]
    if not node_ids:
        return None
    has_working_task = any(serves(view, other) for other in view.tasks_of_service(task.service_id))
    servers = servers_on(view, node_ids) if has_working_task else last_servers(view, node_ids)
    return next((server for server in servers if may_need(view, task, server)), None)


def _outdated_nodes(view: View) -> list[Node]:
    return list(filter(is_outdated, view.find(Node, "version", "other")))
