"""The secrets and configs that a node receives, and when it has to remove them.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

from collections.abc import Sequence
from dataclasses import replace

from core.model import (
    Config,
    ConfigReference,
    ConfigSpec,
    ContainerSpec,
    Secret,
    SecretReference,
    SecretSpec,
    Task,
    TaskSpec,
    TaskState,
    TaskStatus,
)
from manager.dispatcher.assignments import PART, NodeAssignments
from manager.state.store import Store, Transaction
from proto import dispatcher_pb2 as pb
from tests.support.memory.leading import make_task


class Node:
    """Node n1 with a store that has the secrets s1 and s2 and the config c1.

    `look` returns the message with the changes since the last call.
    """

    def __init__(self) -> None:
        self.tx: Transaction = Store().transaction()
        for name in ("s1", "s2"):
            self.tx.create(
                Secret(id=name, spec=SecretSpec(name=name, labels={"a": "b"}, data=f"data of {name}".encode()))
            )
        self.tx.create(Config(id="c1", spec=ConfigSpec(name="c1", data=b"data of c1")))
        self.assignments = NodeAssignments("n1")

    def put(self, task_id: str, secrets: Sequence[str] = (), configs: Sequence[str] = (), **fields: TaskState) -> None:
        container = ContainerSpec(
            secrets=tuple(SecretReference(name, name) for name in secrets),
            configs=tuple(ConfigReference(name, name) for name in configs),
        )
        task = replace(make_task(task_id, "n1", **fields), spec=TaskSpec(container=container))
        known = self.tx.task(task_id)
        if known is None:
            self.tx.create(task)
        else:
            self.tx.update(replace(task, meta=known.meta))
        self.assignments.touch(task_id)

    def end(self, task_id: str, state: TaskState = TaskState.FAILED) -> None:
        task = self.tx.task(task_id)
        assert task is not None
        self.tx.update(replace(task, status=TaskStatus(state=state)))
        self.assignments.touch(task_id)

    def remove(self, task_id: str) -> None:
        self.tx.delete(Task, task_id)
        self.assignments.touch(task_id)

    def parts(self) -> list[pb.Assignments]:
        return self.assignments.next(self.tx, lambda task: False, lambda task: False)

    def look(self) -> pb.Assignments:
        (message,) = self.parts() or [pb.Assignments()]
        return message


def sent(message: pb.Assignments) -> list[str]:
    return [item.id for item in (*message.secrets, *message.configs)]


def removed_data(message: pb.Assignments) -> list[str]:
    return [*message.removed_secrets, *message.removed_configs]


def test_DSP_05_first_message_has_secrets_and_configs_of_unfinished_tasks() -> None:
    node = Node()
    node.put("a", ["s1"], ["c1"])
    node.put("b", ["s2"], state=TaskState.FAILED)
    node.put("c", ["s2"], state=TaskState.PENDING)
    message = node.look()
    assert message.kind == pb.Assignments.COMPLETE
    assert sent(message) == ["s1", "c1"]
    assert message.secrets[0].spec.data == b"data of s1"
    assert message.configs[0].spec.data == b"data of c1"
    assert not message.secrets[0].spec.labels, "tasks do not need labels"


def test_DSP_05_stopping_task_needs_its_secrets() -> None:
    node = Node()
    node.put("a", ["s1"], state=TaskState.RUNNING, desired=TaskState.SHUTDOWN)
    assert sent(node.look()) == ["s1"]


def test_DSP_06_secret_is_removed_after_the_last_task_that_uses_it() -> None:
    node = Node()
    node.look()
    node.put("a", ["s1", "s2"])
    assert sent(node.look()) == ["s1", "s2"]
    node.put("b", ["s1"], ["c1"])
    assert sent(node.look()) == ["c1"]
    node.end("a")
    assert removed_data(node.look()) == ["s2"]
    node.end("b", TaskState.COMPLETE)
    assert removed_data(node.look()) == ["s1", "c1"]
    node.remove("a")
    node.remove("b")
    assert removed_data(node.look()) == []


def test_DSP_06_secrets_of_a_deleted_task_are_removed() -> None:
    node = Node()
    node.put("a", ["s1"])
    node.look()
    node.remove("a")
    message = node.look()
    assert list(message.removed) == ["a"]
    assert removed_data(message) == ["s1"]


def test_DSP_06_secret_is_not_sent_again_for_a_replacement_task() -> None:
    node = Node()
    node.put("a", ["s1"])
    node.look()
    node.end("a")
    node.put("b", ["s1"])
    message = node.look()
    assert [task.id for task in message.tasks.tasks] == ["b"]
    assert (sent(message), removed_data(message)) == ([], [])


def test_DSP_06_task_is_sent_even_if_a_secret_is_missing() -> None:
    node = Node()
    node.put("a", ["gone", "s1"])
    message = node.look()
    assert [task.id for task in message.tasks.tasks] == ["a"]
    assert sent(message) == ["s1"]


def test_DSP_07_changed_or_deleted_secret_is_not_sent_again() -> None:
    node = Node()
    node.put("a", ["s1"])
    node.look()
    secret = node.tx.secret("s1")
    assert secret is not None
    node.tx.update(replace(secret, spec=replace(secret.spec, labels={"new": "label"})))
    node.assignments.touch("a")
    assert node.parts() == []
    node.tx.delete(Secret, "s1")
    node.assignments.touch("a")
    assert node.parts() == []


def test_other_nodes_receive_no_secrets() -> None:
    node = Node()
    node.put("a", ["s1"])
    other = NodeAssignments("n2").next(node.tx, lambda task: False, lambda task: False)
    assert [sent(message) for message in other] == [[]]


def test_large_assignments_are_split_into_several_messages() -> None:
    node = Node()
    names = [f"big{number}" for number in range(9)]
    for name in names:
        node.tx.create(Config(id=name, spec=ConfigSpec(name=name, data=b"x" * (PART // 4))))
    node.put("a", configs=names)
    parts = node.parts()
    assert [len(part.configs) for part in parts] == [4, 4, 1]
    assert [part.more for part in parts] == [True, True, False]
    assert [len(part.tasks.tasks) for part in parts] == [0, 0, 1]
    assert {(part.kind, part.applies_to, part.results_in) for part in parts} == {(pb.Assignments.COMPLETE, 0, 1)}
