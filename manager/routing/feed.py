"""Sends the router state to the nodes with a router. Tasks start and stop after the routers have applied it."""

from collections.abc import Callable, Iterable
from dataclasses import replace
from weakref import WeakKeyDictionary

from core.codec import decode
from core.model import Node, Task
from core.model.router_messages import RouteError, RouterAck, RouterTraffic
from core.settings.routes import is_router
from manager.dispatcher.feed import Feed, Session, Term
from manager.dispatcher.nodes import DIGEST, MAX_TEXT
from manager.routing.router_state import NodeRouter, RouterTable
from manager.rules.conditions import RUNS, condition_of
from manager.rules.ingress_network import route_address
from manager.rules.nodes import applies_changes, is_outdated
from manager.rules.tasks import counts_as_running, is_dead, is_wanted
from manager.state.store import Commit, EventKind
from proto import dispatcher_pb2 as pb

MAX_ROUTE_ERRORS = 100

OnTraffic = Callable[[str, RouterTraffic, int], None]
"""Receives a node's id, its report and the time."""


class RouterFeed(Feed):
    """The wait for a task's stop has no limit here: the task's agent has one, which also applies without a leader."""

    def __init__(self, term: Term, networks: Feed, on_traffic: OnTraffic) -> None:
        super().__init__(term)
        self.receivers = {"router_ack": self._receive_ack, "router_traffic": self._receive_traffic}
        store = self._store = term.store
        self._networks = networks
        self._on_traffic = on_traffic
        self._sent: WeakKeyDictionary[Session, NodeRouter] = WeakKeyDictionary()
        self._table = RouterTable(store, store.index)
        self._since = dict.fromkeys(self._table.routers, store.index)
        """For each node with a router task: the first version that it has been sent."""
        self._acked: dict[str, int] = {}
        self._draining: dict[str, tuple[int, set[str]]] = {}
        """For each former server: the version that removed it, and the routers' nodes that may still use it."""
        if self._since:
            # An earlier leader may have removed these tasks from the state a moment ago.
            stopping = (task for task in store.tasks() if not is_wanted(task) and counts_as_running(store, task))
            self._drain(task.id for task in stopping if not is_router(task) and route_address(store, task))

    def observe(self, commit: Commit) -> None:
        table, version = self._table, self._table.version
        withdrawn = table.observe(self._store, commit.events, commit.index)
        left = self._since.keys() - table.routers.keys()
        for node_id in left:
            del self._since[node_id]
            self._acked.pop(node_id, None)
            self._confirm(node_id, list(self._draining))
            self._set_errors(node_id, ())
        if table.version != version:
            self._since = dict.fromkeys(table.routers, table.version) | self._since
        self._drain(withdrawn)
        for kind, item, _ in commit.events if self._draining else ():
            if isinstance(item, Node) and not self._is_up(item.id):
                self._confirm(item.id, list(self._draining))
            elif isinstance(item, Task) and (kind is EventKind.DELETE or is_dead(item)):
                self._draining.pop(item.id, None)
        for node_id in (*left, *(self._since if table.version != version else ())):
            if node_id in self.term.sessions:
                self.term.sessions[node_id].send(self._networks, self)  # routers need the servers' addresses

    def open(self, session: Session, registration: pb.Register) -> None:
        self._sent[session] = NodeRouter(session.node_id)
        if session.node_id not in self._since:
            self._set_errors(session.node_id, ())

    def next(self, session: Session) -> list[pb.DispatcherMessage]:
        return self._sent[session].next(self._table)

    def acked(self, node_id: str, ack: RouterAck) -> None:
        """Record the ack, unless it is about a state that this leader has not sent to the node's routers."""
        if node_id not in self._since or not self._since[node_id] <= ack.version <= self._table.version:
            return
        is_first = node_id not in self._acked
        self._acked[node_id] = ack.version
        for task_id in self._table.routers[node_id] if is_first else ():
            self.term.release(task_id)
        removed = {task_id for task_id, (version, _) in self._draining.items() if version <= ack.version}
        self._confirm(node_id, removed.difference(ack.draining))

    def may_start(self, task: Task) -> bool:
        """Return false for a router task whose node lacks the state. The node may still have an outdated one."""
        return not is_router(task) or task.node_id in self._acked

    def may_stop(self, task: Task) -> bool:
        return task.id not in self._draining

    def awaits_responses(self, task: Task) -> bool:
        return task.id in self._draining

    def pending(self) -> frozenset[str]:
        """Return the ids of the services that the running routers do not serve yet as they are now.

        All services with routes are pending while no router runs, and after a change of the router's settings.
        """
        versions = (self._acked.get(node_id, -1) for node_id in self._since if self._serves(node_id))
        return frozenset(self._table.changed_services(min(versions, default=-1)))

    def _receive_ack(self, session: Session, message: pb.RouterAck) -> None:
        if session.node_id in self._since:
            ack = decode(RouterAck, message)
            self.acked(session.node_id, ack)
            self._set_errors(session.node_id, ack.errors)

    def _receive_traffic(self, session: Session, message: pb.RouterTraffic) -> None:
        self._on_traffic(session.node_id, decode(RouterTraffic, message), self.term.now())

    def _set_errors(self, node_id: str, errors: Iterable[RouteError]) -> None:
        self.term.update_node(node_id, "route errors", lambda _, node: _with_errors(node, errors))

    def _serves(self, node_id: str) -> bool:
        if is_outdated(self._store.node(node_id)):
            return False
        tasks = filter(None, map(self._store.task, self._table.routers[node_id]))
        return any(condition_of(self._store, task) in RUNS for task in tasks)

    def _is_up(self, node_id: str) -> bool:
        """Return true for a silent node too, because its router may still send requests."""
        return applies_changes(self._store.node(node_id))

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
                self.term.release(task_id)


def _with_errors(node: Node, errors: Iterable[RouteError]) -> Node:
    messages = {error.id[:DIGEST]: error.message[:MAX_TEXT] for error in errors}
    kept = sorted(messages.items())[:MAX_ROUTE_ERRORS]  # an error of the whole router comes first
    return replace(node, route_errors=tuple(RouteError(*item) for item in kept))
