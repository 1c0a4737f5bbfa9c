"""Validation and storage of agents' status reports and registrations.

The id DSP_09 refers to docs/internals/swarm-behaviour.md.
"""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.codec import encode
from core.errors import InvalidArgument, NotFound, PermissionDenied
from core.model import ContainerStatus, Node, NodeDescription, NodeState, NodeStatus, Silence, TaskState, TaskStatus
from manager.dispatcher.inbox import MAX_STATUSES, StatusInbox
from manager.dispatcher.nodes import MAX_DESCRIPTION, Machine, host_of, read_register, register, set_state
from manager.dispatcher.reports import MAX_TEXT, read_report, record_statuses
from manager.state.store import Store, Transaction
from proto import dispatcher_pb2 as pb
from tests.support.memory.leading import make_task

RUNNING = TaskStatus(SECOND, TaskState.RUNNING, "started", container=ContainerStatus("c", address="172.17.0.2"))


@pytest.fixture
def tx() -> Transaction:
    transaction = Store().transaction()
    transaction.create(Node(id="n1"))
    transaction.create(make_task("a", "n1"))
    transaction.create(make_task("b", "n2"))
    return transaction


def report(**statuses: TaskStatus) -> pb.StatusReport:
    updates = [pb.TaskStatusUpdate(task_id=key, status=encode(status)) for key, status in statuses.items()]
    return pb.StatusReport(sequence=1, updates=updates)


def test_DSP_09_node_may_report_only_its_own_tasks(tx: Transaction) -> None:
    assert read_report(report(a=RUNNING, gone=RUNNING), "n1", tx) == {"a": RUNNING}
    with pytest.raises(PermissionDenied):
        read_report(report(a=RUNNING, b=RUNNING), "n1", tx)
    record_statuses(tx, "n1", {"b": RUNNING})
    assert tx.mark == 3, "the status of another node's task is not written"


def test_DSP_09_earlier_state_and_equal_status_are_not_written(tx: Transaction) -> None:
    record_statuses(tx, "n1", {"a": RUNNING})
    written = tx.mark
    record_statuses(tx, "n1", {"a": RUNNING})
    record_statuses(tx, "n1", {"a": TaskStatus(2 * SECOND, TaskState.STARTING)})
    assert tx.mark == written
    record_statuses(tx, "n1", {"a": replace(RUNNING, message="healthy")})
    task = tx.task("a")
    assert task is not None
    assert task.status == replace(RUNNING, message="healthy")


def test_status_of_a_stopping_task_is_written_only_if_its_state_changes(tx: Transaction) -> None:
    record_statuses(tx, "n1", {"a": RUNNING})
    running = tx.task("a")
    assert running is not None
    tx.update(replace(running, desired_state=TaskState.SHUTDOWN))
    written = tx.mark
    record_statuses(tx, "n1", {"a": replace(RUNNING, timestamp=9 * SECOND, message="still here")})
    assert tx.mark == written
    stopped = TaskStatus(9 * SECOND, TaskState.SHUTDOWN)
    record_statuses(tx, "n1", {"a": stopped})
    task = tx.task("a")
    assert task is not None
    assert task.status == stopped


def test_orphaned_task_stays_orphaned(tx: Transaction) -> None:
    tx.create(make_task("lost", "n1", TaskState.ORPHANED))
    written = tx.mark
    record_statuses(tx, "n1", {"lost": TaskStatus(state=TaskState.FAILED)})
    assert tx.mark == written


@pytest.mark.parametrize(
    "status",
    [
        TaskStatus(state=TaskState.ORPHANED),
        TaskStatus(state=TaskState.REMOVE),
        TaskStatus(state=TaskState.PENDING),
        replace(RUNNING, container=ContainerStatus("c" * 300)),
        replace(RUNNING, container=ContainerStatus("c", address="not an address")),
    ],
)
def test_invalid_status_is_refused(status: TaskStatus, tx: Transaction) -> None:
    with pytest.raises(InvalidArgument):
        read_report(report(a=status), "n1", tx)


def test_unknown_state_is_refused(tx: Transaction) -> None:
    odd = report(a=RUNNING)
    odd.updates[0].status.state = 999
    with pytest.raises(InvalidArgument):
        read_report(odd, "n1", tx)


def test_repeated_status_that_is_already_stored_is_left_out(tx: Transaction) -> None:
    record_statuses(tx, "n1", {"a": RUNNING})
    assert read_report(report(a=RUNNING), "n1", tx) == {}


def test_long_texts_are_truncated(tx: Transaction) -> None:
    long = replace(RUNNING, message="m" * 10_000, err="e" * 10_000)
    kept = read_report(report(a=long), "n1", tx)["a"]
    assert (len(kept.message), len(kept.err)) == (MAX_TEXT, MAX_TEXT)


def test_report_is_acknowledged_after_all_its_statuses_are_written() -> None:
    inbox = StatusInbox()
    inbox.add(1, {str(number): RUNNING for number in range(MAX_STATUSES + 1)})
    assert len(inbox.take()) == MAX_STATUSES
    assert inbox.take() == {}
    assert inbox.next_ack() is None
    inbox.written()
    assert inbox.next_ack() is None
    assert len(inbox.take()) == 1
    inbox.written()
    assert inbox.next_ack() == 1
    assert inbox.next_ack() is None


def test_newest_status_is_written_and_a_failed_write_is_not_acknowledged() -> None:
    inbox = StatusInbox()
    inbox.add(1, {"a": TaskStatus(state=TaskState.STARTING)})
    inbox.add(2, {"a": RUNNING})
    assert inbox.take() == {"a": RUNNING}
    inbox.failed()
    assert inbox.next_ack() is None
    inbox.add(3, {})
    assert inbox.take() == {}
    assert inbox.next_ack() == 3


@pytest.mark.parametrize(
    ("peer", "host"),
    [
        ("ipv4:192.0.2.1:4711", "192.0.2.1"),
        ("ipv6:%5B2001:db8::1%5D:4711", "2001:db8::1"),
        ("ipv6:[2001:db8::1]:4711", "2001:db8::1"),
    ],
)
def test_default_node_address_is_the_peer_address(peer: str, host: str) -> None:
    assert host_of(peer) == host
    assert read_register(pb.Register(), peer)[1].addr == host


def test_too_large_description_is_refused() -> None:
    huge = NodeDescription(engine_labels={"label": "x" * MAX_DESCRIPTION})
    with pytest.raises(InvalidArgument, match="64 KiB"):
        read_register(pb.Register(description=encode(huge)), "ipv4:192.0.2.1:4711")


@pytest.mark.parametrize("name", ["vm\x1b[2J", "vm\n", "v\tm", "vm\x9b1m"])
def test_host_name_with_control_characters_is_refused(name: str) -> None:
    described = encode(NodeDescription(hostname=name))
    with pytest.raises(InvalidArgument, match="control characters: give the host another name"):
        read_register(pb.Register(description=described), "ipv4:192.0.2.1:4711")


def test_invalid_subnet_of_a_host_is_refused() -> None:
    described = encode(NodeDescription(host_subnets=("10.0.0.0/24", "office")))
    with pytest.raises(InvalidArgument, match="the host's subnet 'office' is invalid"):
        read_register(pb.Register(description=described), "ipv4:192.0.2.1:4711")


def test_node_cannot_register_if_it_is_not_in_the_cluster(tx: Transaction) -> None:
    with pytest.raises(NotFound):
        register(tx, "n9", NodeDescription(), Machine(addr="10.0.0.1"), 1)


def test_recovered_node_is_not_set_to_down(tx: Transaction) -> None:
    register(tx, "n1", NodeDescription(), Machine(addr="10.0.0.1"), 1)
    set_state(tx, "n1", NodeState.DOWN, "heartbeat failure", lambda node_id: False, 1)
    node = tx.node("n1")
    assert node is not None
    assert node.status == NodeStatus(NodeState.READY, "", "10.0.0.1")
    set_state(tx, "n1", NodeState.DOWN, "heartbeat failure", lambda node_id: True, 1)
    node = tx.node("n1")
    assert node is not None
    assert node.status == NodeStatus(NodeState.DOWN, "heartbeat failure", "10.0.0.1", 1, Silence.SHORT)


def test_report_is_acknowledged_although_the_agent_has_repeated_it_during_the_write() -> None:
    inbox = StatusInbox()
    inbox.add(1, {"a": RUNNING})
    inbox.take()
    inbox.add(2, {"a": RUNNING})
    assert inbox.next_ack() is None
    inbox.written()
    assert inbox.next_ack() == 1
    assert inbox.take() == {"a": RUNNING}
    inbox.written()
    assert inbox.next_ack() == 2
    assert inbox.next_ack() is None
