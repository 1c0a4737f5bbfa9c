"""Sends the router state to the nodes with a router. Tasks start and stop after the routers have applied it."""

from collections.abc import Callable, Iterable, Mapping
from typing import Protocol

from core.model import Node, NodeState, Task
from core.model.routing import RouterAck
from core.settings.routes import is_router
from manager.queries.ingress_network import route_address
from manager.queries.tasks import is_dead, is_running, is_wanted
from manager.routing.router_state import NodeRouter, RouterTable
from manager.state.store import Commit, EventKind, Store
from proto import dispatcher_pb2 as pb


class Session(Protocol):
    @property
    def router(self) -> NodeRouter: ...

    def send_router(self) -> None: ...


class RouterSync:
    """Each new leader creates a new RouterSync. `on_release` gets the id of each task that may start or stop now.

    The wait for a task's stop has no limit here: the task's agent has one, which also applies without a leader.
    """

    def __init__(self, store: Store, sessions: Mapping[str, Session], on_release: Callable[[str], None]) -> None:
        self._store = store
        self._sessions = sessions
        self._on_release = on_release
        self._table = RouterTable(store, store.index)
        self._since = dict.fromkeys(self._table.routers, store.index)
        """For each node with a router task: the first version that it has been sent."""
        self._acked: dict[str, int] = {}
        self._draining: dict[str, tuple[int, set[str]]] = {}
        """For each former server: the version that removed it, and the routers' nodes that may still use it."""
        if self._since:
            # An earlier leader may have removed these tasks from the state a moment ago.
            stopping = (task for task in store.tasks() if not is_wanted(task) and is_running(store, task))
            self._drain(task.id for task in stopping if not is_router(task) and route_address(store, task))

    def store_changed(self, commit: Commit) -> set[str]:
        """Return the ids of the nodes whose last router task has ended."""
        table, version = self._table, self._table.version
        withdrawn = table.observe(self._store, commit.events, commit.index)
        left = self._since.keys() - table.routers.keys()
        for node_id in left:
            del self._since[node_id]
            self._acked.pop(node_id, None)
            self._confirm(node_id, list(self._draining))
        if table.version != version:
            self._since = dict.fromkeys(table.routers, table.version) | self._since
        self._drain(withdrawn)
        for kind, item, _ in commit.events if self._draining else ():
            if isinstance(item, Node) and not self._is_up(item.id):
                self._confirm(item.id, list(self._draining))
            elif isinstance(item, Task) and (kind is EventKind.DELETE or is_dead(item)):
                self._draining.pop(item.id, None)
        for node_id in (*left, *(self._since if table.version != version else ())):
            if node_id in self._sessions:
                self._sessions[node_id].send_router()
        return left

    def next_messages(self, session: Session) -> list[pb.DispatcherMessage]:
        return session.router.next(self._table)

    def has_router(self, node_id: str) -> bool:
        return node_id in self._since

    def acked(self, node_id: str, ack: RouterAck) -> None:
        """Record the ack, unless it is about a state that this leader has not sent to the node's routers."""
        if node_id not in self._since or not self._since[node_id] <= ack.version <= self._table.version:
            return
        is_first = node_id not in self._acked
        self._acked[node_id] = ack.version
        for task_id in self._table.routers[node_id] if is_first else ():
            self._on_release(task_id)
        removed = {task_id for task_id, (version, _) in self._draining.items() if version <= ack.version}
        self._confirm(node_id, removed.difference(ack.draining))

    def may_start(self, task: Task) -> bool:
        """Return false for a router task whose node lacks the state. The node may still have an outdated one."""
        return not is_router(task) or task.node_id in self._acked

    def is_draining(self, task: Task) -> bool:
        """Return whether routers may still send requests to the task, or wait for its responses."""
        return task.id in self._draining

    def pending(self) -> frozenset[str]:
        """Return the ids of the services that the running routers do not serve yet as they are now."""
        versions = (self._acked.get(node_id, -1) for node_id in self._since if self._serves(node_id))
        return frozenset(self._table.changed_services(min(versions, default=-1)))

    def _serves(self, node_id: str) -> bool:
        tasks = filter(None, map(self._store.task, self._table.routers[node_id]))
        return any(is_wanted(task) and is_running(self._store, task) for task in tasks)

    def _is_up(self, node_id: str) -> bool:
        node = self._store.node(node_id)
        return node is not None and node.status.state is not NodeState.DOWN

    def _drain(self, task_ids: Iterable[str]) -> None:
        for task_id in task_ids:
            if nodes := set(filter(self._is_up, self._since)):
                self._draining[task_id] = self._table.version, nodes

    def _confirm(self, node_id: str, task_ids: Iterable[str]) -> None:
        """Record that the node's routers no longer use the tasks."""
        for task_id in task_ids:
            nodes = self._draining[task_id][1]
            nodes.discard(node_id)
            if not nodes:
                del self._draining[task_id]
                self._on_release(task_id)
