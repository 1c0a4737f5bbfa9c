"""Reports that are too large for one log entry."""

import asyncio
from collections.abc import Callable

import pytest

from core.codec import encode
from core.errors import ResourceExhausted
from core.model import IngressAck, Node, NodeSpec, PortError, TaskState, TaskStatus
from manager.dispatcher.inbox import MAX_STATUSES
from manager.dispatcher.nodes import MAX_TEXT
from manager.dispatcher.writes import WriteQueue
from manager.networks.port_feed import MAX_PORT_ERRORS, with_port_errors
from manager.state.store import Transaction
from raft import MAX_COMMAND
from tests.support.fakes.clock import ManualClock
from tests.support.memory.leading import WEB, leading, make_service, make_task
from tests.support.memory.one_manager import OneManager
from tests.support.waiting import eventually


def add_node(node_id: str, label_size: int = 0) -> Callable[[Transaction], None]:
    return lambda tx: tx.create(Node(id=node_id, spec=NodeSpec(labels={"label": "x" * label_size})))


@pytest.mark.parametrize("place", [0, 3, 6])
async def test_other_writes_succeed_if_one_is_too_large(place: int) -> None:
    manager = OneManager(ManualClock(1000))
    writes = WriteQueue(manager.replicator)
    decisions = [add_node(f"n{number}") for number in range(6)]
    decisions.insert(place, add_node("large", MAX_COMMAND))
    submitted = [writes.submit(decide) for decide in decisions]
    running = asyncio.create_task(writes.run())
    results = await asyncio.gather(*submitted, return_exceptions=True)
    running.cancel()
    assert isinstance(results.pop(place), ResourceExhausted)
    assert results == [None] * 6
    assert {node.id for node in manager.store.nodes()} == {f"n{number}" for number in range(6)}


async def test_report_with_many_long_errors_is_written_completely() -> None:
    """The limit for errors counts characters, but the limit for log entries counts bytes. `界` has three bytes."""
    status = TaskStatus(state=TaskState.FAILED, message="界" * 1_000, err="界" * 1_000)
    names = [f"task{number}" for number in range(MAX_STATUSES)]
    assert MAX_STATUSES * encode(status).ByteSize() > MAX_COMMAND
    async with leading() as leader:
        await leader.put(*(make_task(name, "n2") for name in names), make_task("other", "n1"))
        async with leader.agent("n1") as one, leader.agent("n2") as two:
            await two.report(1, **dict.fromkeys(names, status))
            await one.report(1, other=TaskState.RUNNING)
            assert (await one.next("status_ack")).sequence == 1
            assert (await two.next("status_ack")).sequence == 1
        assert {leader.store.task(name).status.state for name in names} == {TaskState.FAILED}


async def test_only_the_last_error_of_a_port_is_stored() -> None:
    async with leading() as leader:
        await leader.put(make_service(ports=WEB))
        async with leader.agent("n1") as agent:
            version = (await agent.next("ingress_change")).version
            errors = tuple(PortError(8080, f"{number}: {'x' * 300}") for number in range(3_600))
            await agent.send(ingress_ack=encode(IngressAck(version, errors)))
            await eventually("the error is stored", lambda: leader.node("n1").port_errors)
            assert leader.node("n1").port_errors == (PortError(8080, errors[-1].message[:300]),)


def test_port_errors_of_a_node_fit_into_a_log_entry() -> None:
    errors = [PortError(port, "界" * 1_000) for port in range(30_000, 33_000)]
    node = with_port_errors(Node(id="n1"), errors)
    assert node.port_errors == tuple(
        PortError(error.published_port, "界" * MAX_TEXT) for error in errors[:MAX_PORT_ERRORS]
    )
    assert encode(node).ByteSize() < MAX_COMMAND / 2
