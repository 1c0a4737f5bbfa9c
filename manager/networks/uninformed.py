"""Delays the start of tasks that would need a container on a silent node.

Such a node cannot learn the address of a new task, so its containers cannot answer that task. The new task would take
clients from tasks that work, and fail their requests.
"""

from collections.abc import Collection

from core.model import Task, TaskState
from core.settings.service import settings_of
from manager.dispatcher.feed import Term
from manager.queries.nodes import is_lost, is_silent
from manager.queries.tasks import is_live, is_running
from manager.state.store import Commit, View


class UninformedNodes:
    """The nodes that have lost their session, until they have acknowledged the networks again or are lost."""

    def __init__(self, term: Term) -> None:
        self._store = term.store
        self._release = term.release
        self._node_ids = {node.id for node in term.store.nodes() if is_silent(node)}
        self._held: set[str] = set()
        """The ids of the tasks that wait."""
        self._servers: list[Task] | None = None
        """A cache for `last_servers`."""

    def node_left(self, node_id: str) -> None:
        if not is_lost(self._store.node(node_id)):
            self._node_ids.add(node_id)
            self._servers = None

    def acked(self, node_id: str) -> None:
        if node_id in self._node_ids:
            self._node_ids.remove(node_id)
            self._check_held_tasks()

    def observe(self, commit: Commit) -> None:
        if not self._node_ids:
            return
        for node_id in self._node_ids.intersection(event.object.id for event in commit.events):
            if is_lost(self._store.node(node_id)):
                self._node_ids.remove(node_id)
        self._check_held_tasks()

    def holds_up(self, task: Task) -> bool:
        """Return whether the task must wait. If so, it is released later."""
        if not self._must_wait(task):
            return False
        self._held.add(task.id)
        return True

    def _must_wait(self, task: Task) -> bool:
        if not self._node_ids or task.status.state >= TaskState.STARTING:
            return False
        if self._servers is None:
            self._servers = last_servers(self._store, self._node_ids)
        return any(may_need(self._store, task, server) for server in self._servers)

    def _check_held_tasks(self) -> None:
        self._servers = None
        for task_id in sorted(self._held):
            task = self._store.task(task_id)
            if task is None or not self._must_wait(task):
                self._held.remove(task_id)
                self._release(task_id)


def last_servers(view: View, node_ids: Collection[str]) -> list[Task]:
    """Return a task of each service that may accept connections, and runs only on these nodes."""
    found: dict[str, Task] = {}
    for node_id in sorted(node_ids):
        for task in view.tasks_of_node(node_id):
            if task.service_id not in found and _may_listen(task):
                found[task.service_id] = task
    return [task for task in found.values() if not _runs_elsewhere(view, task.service_id, node_ids)]


def may_need(view: View, task: Task, server: Task) -> bool:
    """Return whether a new task may connect to `server`, which is among the last tasks of its service.

    A server that is being replaced counts only for services that depend on it. Otherwise, two replacements could
    wait for each other.
    """
    if server.service_id == task.service_id or server.node_id == task.node_id:
        return False
    own = {network.network_id for network in task.spec.networks}
    if own.isdisjoint(network.network_id for network in server.spec.networks):
        return False
    if not server.is_leaving:
        return True
    service = view.service(task.service_id)
    dependencies = service.spec.depends_on if service is not None else ()
    return any(item.service.lower() == server.service_name.lower() for item in dependencies)


def _may_listen(task: Task) -> bool:
    if task.status.state is not TaskState.RUNNING or not is_live(task) or task.job_iteration is not None:
        return False
    reports_ports = settings_of(task.spec).ready.ports is not None
    readiness = task.status.readiness
    return not reports_ports or (readiness is not None and bool(readiness.open_ports))


def _runs_elsewhere(view: View, service_id: str, node_ids: Collection[str]) -> bool:
    others = (task for task in view.tasks_of_service(service_id) if task.node_id not in node_ids)
    return any(is_live(task) and is_running(view, task) for task in others)
