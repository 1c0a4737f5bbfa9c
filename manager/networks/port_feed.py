"""Sends all nodes the published ports. A task stops after the nodes have ceased to send it new connections."""

from collections.abc import Collection, Iterable
from dataclasses import replace
from itertools import islice
from weakref import WeakKeyDictionary

from core.codec import decode
from core.model import IngressAck, Node, PortError, PublishMode, Task, TaskState
from manager.dispatcher.feed import Feed, Session, Term, Timer
from manager.dispatcher.nodes import MAX_TEXT
from manager.networks.acks import StopTimer
from manager.networks.ingress_state import IngressTable, NodePorts
from manager.rules.impairments import RELAY_BINDING
from manager.state.store import Commit
from proto import dispatcher_pb2 as pb
from proto import model_pb2

MAX_PORT_ERRORS = 200
_MAX_OWNER = 40
_BYTES_PER_SECOND = 100 << 20
"""The maximum average rate of sending."""
_TIME_PER_SESSION = 0.0005
"""The pause after a broadcast, in seconds per session. Even a small message and its acknowledgement need some
of the leader's CPU time."""


class PortFeed(Feed):
    """Sends each change to all sessions. Then it pauses, so that frequent changes do not block the event loop."""

    def __init__(self, term: Term, networks: Feed, tasks: Feed) -> None:
        super().__init__(term)
        self.receivers = {"ingress_ack": self._receive}
        tasks.followers.append(self)  # a node's first published task requires the list of nodes
        self._networks = networks
        self._table = IngressTable(term.store, term.store.index)
        self._sent: WeakKeyDictionary[Session, NodePorts] = WeakKeyDictionary()
        self._stopping = StopTimer(term)
        self._broadcast_version = self._table.version
        self._timer: Timer | None = None

    def begin(self, alive: Collection[str]) -> None:
        task_ids = [task.id for task in self.term.store.tasks() if _is_stopping(task)]
        self._stopping.begin(self._table.version, task_ids, self._stopping.nodes.union(alive))

    def close(self) -> None:
        self._stopping.close()
        if self._timer is not None:
            self._timer.cancel()

    def observe(self, commit: Commit) -> None:
        change = self._table.observe(self.term.store, commit.events, commit.index)
        if change.is_new and self._timer is None:
            self._timer = self.term.call_later(0, self._broadcast)
        self._stopping.observe(commit)
        if change.stopping:
            self._stopping.begin(self._table.version, change.stopping, self._stopping.nodes)

    def open(self, session: Session, registration: pb.Register) -> None:
        self._sent[session] = NodePorts()

    def next(self, session: Session) -> list[pb.DispatcherMessage]:
        message = self._sent[session].next(self._table, self.term.store.tasks_of_node(session.node_id))
        return [] if message is None else [message]

    def node_left(self, node_id: str) -> None:
        self._stopping.node_left(node_id)

    def may_stop(self, task: Task) -> bool:
        return not self._stopping.is_waiting(task.id)

    def awaits_responses(self, task: Task) -> bool:
        return self._stopping.holds_up(task)

    def _broadcast(self) -> None:
        table, sessions, self._timer = self._table, self.term.sessions, None
        if table.version == self._broadcast_version:
            return
        size = table.message_since(self._broadcast_version, None).ByteSize()
        self._broadcast_version = table.version
        for session in sessions.values():
            session.send(self._networks, self, is_broadcast=True)  # nodes need the addresses of the ports' tasks
        pause = len(sessions) * (_TIME_PER_SESSION + size / _BYTES_PER_SECOND)
        self._timer = self.term.call_later(pause, self._broadcast)

    def _receive(self, session: Session, message: model_pb2.IngressAck) -> None:
        ack = decode(IngressAck, message)
        self._stopping.acked(session.node_id, ack.version)
        published = self._table.published_ports() if ack.errors else set()
        errors = [error for error in ack.errors if error.binding in published or error.binding == RELAY_BINDING]
        self.term.update_node(session.node_id, "port errors", lambda _, node: with_port_errors(node, errors))


def with_port_errors(node: Node, errors: Iterable[PortError]) -> Node:
    kept = {error.binding: _shortened(error) for error in errors}
    return replace(node, port_errors=tuple(islice(kept.values(), MAX_PORT_ERRORS)))


def _shortened(error: PortError) -> PortError:
    return replace(
        error, message=error.message[:MAX_TEXT], takeover=error.takeover[:MAX_TEXT], owner=error.owner[:_MAX_OWNER]
    )


def _is_stopping(task: Task) -> bool:
    """Return whether `task` runs, must stop, and has published ports, to which other nodes may still connect."""
    published = any(port.publish_mode is PublishMode.INGRESS for port in task.ports)
    return published and task.status.state is TaskState.RUNNING and task.desired_state >= TaskState.SHUTDOWN
