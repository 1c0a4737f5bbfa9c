"""Delays the start of tasks that would need a container on a silent node, or on one of another version.

Otherwise a new task would take clients from tasks that work, and fail their requests.
"""

from core.model import Task, TaskState
from manager.dispatcher.feed import Term
from manager.rules.last_servers import last_servers, may_need
from manager.rules.nodes import is_lost, is_outdated, is_silent
from manager.rules.outdated_nodes import needed_on_outdated_node
from manager.state.store import Commit


class UninformedNodes:
    """The nodes that have lost their session, until they have acknowledged the networks again or are lost."""

    def __init__(self, term: Term) -> None:
        self._store = term.store
        self._release = term.release
        self._node_ids = {node.id for node in term.store.nodes() if is_silent(node) or is_outdated(node)}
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
        if any(may_need(self._store, task, server) for server in self._servers):
            return True
        return needed_on_outdated_node(self._store, task) is not None

    def _check_held_tasks(self) -> None:
        self._servers = None
        for task_id in sorted(self._held):
            task = self._store.task(task_id)
            if task is None or not self._must_wait(task):
                self._held.remove(task_id)
                self._release(task_id)
