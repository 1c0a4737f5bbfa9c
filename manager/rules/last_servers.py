"""Finds the tasks on silent nodes that other tasks may need.

Such a node cannot learn the address of a new task, so its containers cannot answer that task.
"""

from collections.abc import Collection

from core.model import Availability, Node, Service, Task, TaskSpec, TaskState
from core.settings.routes import is_router
from core.settings.service import settings_of
from manager.rules.bindings import stays_with_data
from manager.rules.clients import has_active_version
from manager.rules.conditions import RUNS, condition_of
from manager.rules.impairments import hang_of, impairment_of
from manager.rules.nodes import is_silent, is_usable, reports_engine_error
from manager.rules.tasks import is_live
from manager.state.store import View


def last_servers(view: View, node_ids: Collection[str]) -> list[Task]:
    """Return those of `servers_on` whose service runs only on these nodes."""
    return [task for task in servers_on(view, node_ids) if not _runs_elsewhere(view, task, node_ids)]


def servers_on(view: View, node_ids: Collection[str]) -> list[Task]:
    """Return a task of each service that may accept connections on these nodes.

    During a switch, only the version that has the clients counts.
    """
    found: dict[str, Task] = {}
    for node_id in sorted(node_ids):
        for task in view.tasks_of_node(node_id):
            if _may_listen(task) and has_active_version(view.service(task.service_id), task):
                found.setdefault(task.service_id, task)
    return list(found.values())


def may_need(view: View, task: Task, server: Task) -> bool:
    """Return whether a new task may connect to `server`, which is among the last tasks of its service.

    A server that is being replaced counts only for services that depend on it. Otherwise, two replacements could
    wait for each other.
    """
    if server.service_id == task.service_id or server.node_id == task.node_id:
        return False
    if not _share_network(task.spec, server.spec):
        return False
    if not server.is_leaving:
        return True
    service = view.service(task.service_id)
    dependencies = service.spec.depends_on if service is not None else ()
    return any(item.service.lower() == server.service_name.lower() for item in dependencies)


def _share_network(one: TaskSpec, other: TaskSpec) -> bool:
    own = {network.network_id for network in one.networks}
    return any(network.network_id in own for network in other.networks)


def has_extended_grace(view: View, node: Node) -> bool:
    """Return whether the node's containers seem to run, and no task elsewhere could do better."""
    if is_silent(node) and reports_engine_error(node) and not any(map(is_usable, view.nodes())):
        return True
    return node.status.relay_responds and may_extend_grace(view, node)


def may_extend_grace(view: View, node: Node) -> bool:
    """Return whether a silent node has a server that no other node can take over, such as a database.

    New tasks could not reach it, while the present ones can. So its grace period lasts as long as its relay responds.
    """
    if not is_silent(node) or node.spec.availability is Availability.DRAIN:
        return False
    return any(stays_with_data(view, task) for task in last_servers(view, [node.id]))


def _may_listen(task: Task) -> bool:
    if task.status.state is not TaskState.RUNNING or not is_live(task) or task.job_iteration is not None:
        return False
    reports_ports = settings_of(task.spec).ready.ports is not None
    readiness = task.status.readiness
    return not reports_ports or (readiness is not None and bool(readiness.open_ports))


def _runs_elsewhere(view: View, server: Task, node_ids: Collection[str]) -> bool:
    others = (task for task in view.tasks_of_service(server.service_id) if task.node_id not in node_ids)
    return any(task.is_on_trial == server.is_on_trial and condition_of(view, task) in RUNS for task in others)


def is_avoided(view: View, node: Node | None, service: Service | None = None) -> bool:
    """Return whether the new tasks of `service`, or by default all clients, should go to other nodes.

    They should not if they may need last tasks behind a bad link, because only that node's tasks fully reach those.
    """
    if node is None or impairment_of(node) is None:
        return False
    if hang_of(node) is not None:
        return True
    servers = last_servers(view, [node.id])
    if service is None or is_router(service.spec.task):
        return not servers
    others = (server for server in servers if server.service_id != service.id)
    return not any(_share_network(service.spec.task, server.spec) for server in others)
