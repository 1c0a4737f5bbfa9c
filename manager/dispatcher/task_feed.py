"""Sends each node its tasks, and stores their statuses. The other feeds decide when a task may start and stop."""

from collections.abc import Sequence
from weakref import WeakKeyDictionary

from core.model import Task, TaskState
from manager.dispatcher.assignments import NodeAssignments
from manager.dispatcher.feed import Feed, Session, Term
from manager.dispatcher.hold import AssignmentHold
from manager.dispatcher.liveness import Liveness
from proto import dispatcher_pb2 as pb


class TaskFeed(Feed):
    def __init__(self, term: Term, liveness: Liveness) -> None:
        super().__init__(term)
        self.hold = AssignmentHold(liveness, term.clock, self._send)
        self.conditions: Sequence[Feed] = ()
        """The feeds that must allow the start and the stop of each task."""
        self._sent: WeakKeyDictionary[Session, NodeAssignments] = WeakKeyDictionary()

    def open(self, session: Session, registration: pb.Register) -> None:
        self._sent[session] = NodeAssignments(session.node_id)
        self._sent[session].has_tasks = registration.has_tasks

    def touch(self, task: Task) -> None:
        """Check the task's assignment again, and send what has changed."""
        if (session := self.term.sessions.get(task.node_id)) is not None:
            self._sent[session].touch(task.id)
            session.send(self)

    def next(self, session: Session) -> list[pb.DispatcherMessage]:
        store = self.term.store
        if self.hold.is_active and any(store.tasks_of_node(session.node_id)):
            self.hold.add(session.node_id)
            return []
        changes = self._sent[session].next(store, self._is_released, self._is_connected, self._is_draining)
        return [pb.DispatcherMessage(assignments=assignments) for assignments in changes]

    def _send(self, node_id: str) -> None:
        if node_id in self.term.sessions:
            self.term.sessions[node_id].send(self)

    def _is_connected(self, task: Task) -> bool:
        return all(feed.may_start(task) for feed in self.conditions)

    def _is_released(self, task: Task) -> bool:
        return task.desired_state >= TaskState.SHUTDOWN and all(feed.may_stop(task) for feed in self.conditions)

    def _is_draining(self, task: Task) -> bool:
        return any(feed.awaits_responses(task) for feed in self.conditions)
