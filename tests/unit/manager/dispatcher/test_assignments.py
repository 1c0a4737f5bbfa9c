"""The messages that inform a node about its tasks. Ids in test names refer to docs/internals/swarm-behaviour.md."""

from collections.abc import Collection
from dataclasses import replace

from core.model import Task, TaskState, TaskStatus
from manager.dispatcher.assignments import NodeAssignments
from manager.state.store import Store, Transaction
from proto import dispatcher_pb2 as pb
from tests.support.memory.leading import make_task


class Node:
    """Node n1 with a store. `look` returns the message with the changes since the last call."""

    def __init__(self) -> None:
        self.tx: Transaction = Store().transaction()
        self.assignments = NodeAssignments("n1")
        self.draining: Collection[str] = ()
        self.connected: Collection[str] = ()

    def put(self, task: Task) -> None:
        known = self.tx.task(task.id)
        if known is None:
            self.tx.create(task)
        else:
            self.tx.update(replace(task, meta=known.meta))
        self.assignments.touch(task.id)

    def remove(self, task_id: str) -> None:
        self.tx.delete(Task, task_id)
        self.assignments.touch(task_id)

    def look(self) -> pb.Assignments | None:
        sent = self.assignments.next(
            self.tx,
            lambda task: task.desired_state > TaskState.RUNNING and task.id not in self.draining,
            lambda task: task.id in self.connected,
        )
        assert len(sent) <= 1
        return next(iter(sent), None)


def ids(assignments: pb.Assignments | None) -> list[str]:
    assert assignments is not None
    return sorted(task.id for task in assignments.tasks.tasks)


def test_DSP_05_first_message_is_complete_even_without_tasks() -> None:
    node = Node()
    first = node.look()
    assert first is not None
    assert first.kind == pb.Assignments.COMPLETE
    assert ids(first) == []
    assert node.look() is None


def test_running_tasks_are_only_listed_for_a_node_that_has_them() -> None:
    node = Node()
    node.assignments.has_tasks = True
    runs = replace(make_task("runs", "n1"), spec_version=3, status=TaskStatus(7, TaskState.RUNNING))
    for task in (runs, replace(runs, id="stops", desired_state=TaskState.SHUTDOWN), make_task("new", "n1")):
        node.put(task)
    first = node.look()
    assert ids(first) == ["new", "stops"]
    assert list(first.running) == [pb.RunningTask(id="runs", spec_version=3, status_timestamp=7)]
    node.put(replace(runs, spec_version=4))
    assert ids(node.look()) == ["runs"]
    node.remove("runs")
    assert node.look().removed == ["runs"]


def test_DSP_05_node_receives_only_tasks_that_are_assigned_to_it() -> None:
    node = Node()
    for task in (
        make_task("pending", "n1", TaskState.PENDING),
        make_task("assigned", "n1"),
        make_task("failed", "n1", TaskState.FAILED),
        make_task("other", "n2"),
    ):
        node.put(task)
    assert ids(node.look()) == ["assigned", "failed"]
    node.put(make_task("pending", "n1"))
    assert ids(node.look()) == ["pending"]


def test_DSP_05_messages_are_numbered_in_sequence() -> None:
    node = Node()
    sent = [node.look()]
    for task_id in ("a", "b"):
        node.put(make_task(task_id, "n1"))
        sent.append(node.look())
    numbers = [(message.applies_to, message.results_in) for message in sent if message is not None]
    assert numbers == [(0, 1), (1, 2), (2, 3)]


def test_DSP_08_task_removed_before_the_next_message_is_not_sent() -> None:
    node = Node()
    node.look()
    node.put(make_task("a", "n1"))
    node.remove("a")
    assert node.look() is None


def test_DSP_08_only_the_newest_state_of_a_task_is_sent() -> None:
    node = Node()
    node.put(make_task("a", "n1"))
    node.look()
    for desired in (TaskState.SHUTDOWN, TaskState.REMOVE):
        node.put(make_task("a", "n1", desired=desired))
    sent = node.look()
    assert ids(sent) == ["a"]
    assert sent is not None
    assert sent.tasks.tasks[0].desired_state == TaskState.REMOVE
    node.remove("a")
    gone = node.look()
    assert gone is not None
    assert list(gone.removed) == ["a"]


def test_DSP_08_status_change_alone_is_not_sent() -> None:
    node = Node()
    node.put(make_task("a", "n1"))
    node.look()
    for state in (TaskState.RUNNING, TaskState.FAILED):
        node.put(replace(make_task("a", "n1"), status=TaskStatus(state=state, message="from the agent")))
        assert node.look() is None


def test_node_is_told_only_once_that_a_task_may_stop() -> None:
    node = Node()
    node.put(make_task("a", "n1", TaskState.RUNNING))
    node.put(make_task("b", "n1", TaskState.RUNNING))
    node.look()
    node.draining = ["a"]
    node.put(make_task("a", "n1", TaskState.RUNNING, TaskState.SHUTDOWN))
    node.put(make_task("b", "n1", TaskState.RUNNING, TaskState.SHUTDOWN))
    sent = node.look()
    assert ids(sent) == ["a", "b"]
    assert sent is not None
    assert list(sent.released) == ["b"]
    node.draining = []
    node.assignments.touch("a")
    later = node.look()
    assert ids(later) == []
    assert later is not None
    assert list(later.released) == ["a"]
    node.assignments.touch("a")
    assert node.look() is None


def test_node_is_told_only_once_that_a_task_may_start() -> None:
    node = Node()
    node.connected = ["a"]
    for task_id in ("a", "b"):
        node.put(make_task(task_id, "n1"))
    first = node.look()
    assert first is not None
    assert list(first.connected) == ["a"]
    node.connected = ["a", "b"]
    for task_id in ("a", "b"):
        node.assignments.touch(task_id)
    later = node.look()
    assert ids(later) == []
    assert later is not None
    assert list(later.connected) == ["b"]
    node.assignments.touch("b")
    assert node.look() is None
