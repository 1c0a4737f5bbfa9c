from dataclasses import replace
from typing import Any

import pytest

from core.clock import SECOND
from core.codec import encode, load
from core.model import (
    Network,
    NetworkAck,
    NetworkAddress,
    NetworkError,
    NetworkSpec,
    NetworkUpdate,
    NodeDescription,
    Subnet,
    Task,
    TaskState,
)
from manager.networks import acks
from manager.state.store import Transaction
from proto import dispatcher_pb2 as pb
from tests.support.memory.leading import FakeAgent, Leader, leading, make_task
from tests.support.waiting import eventually

OVERLAY = NodeDescription("host", network_features=("overlay",))
BACK = Network("back", spec=NetworkSpec("back"), vni=4096, subnets=(Subnet("10.0.1.0/24", "10.0.1.1"),))


def in_back(task_id: str, node_id: str, *state: TaskState) -> Task:
    return replace(make_task(task_id, node_id, *state), addresses=(NetworkAddress("back", "10.0.1.5/24"),))


async def next_update(agent: FakeAgent) -> NetworkUpdate:
    return load(NetworkUpdate, await agent.next("networks"))


async def update_of(agent: FakeAgent, task_id: str) -> NetworkUpdate:
    """Return the next update that contains the task. Skip the updates that a node's registration causes."""
    while True:
        update = await next_update(agent)
        if any(peer.task_id == task_id for change in update.changes for peer in change.peers):
            return update


async def acked_update(agent: FakeAgent) -> NetworkUpdate:
    """Acknowledge and return the node's next network update."""
    update = await next_update(agent)
    await agent.send(network_ack=encode(NetworkAck(update.version)))
    return update


async def task_ids(agent: FakeAgent, field: str) -> list[str]:
    """Return the task ids in `field` of the next assignments. Skip assignments in which `field` is empty."""
    while True:
        assignments = await agent.next("assignments")
        if found := list(getattr(assignments, field)):
            return found


async def changed_task(agent: FakeAgent) -> Any:
    """Return the next incremental assignments that have a task."""
    while True:
        assignments = await agent.next("assignments")
        if assignments.kind == pb.Assignments.INCREMENTAL and assignments.tasks.tasks:
            return assignments


@pytest.fixture
def long_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let tasks wait for acknowledgements for up to a minute, because the test can be slow."""
    monkeypatch.setattr(acks, "LIMIT", 60 * SECOND)


async def prepare(leader: Leader) -> None:
    await leader.change(lambda tx: tx.create(BACK))


async def test_task_may_start_when_all_nodes_of_its_network_know_its_address(long_timeouts: None) -> None:
    async with (
        leading(prepare=prepare) as leader,
        leader.agent("n1", description=OVERLAY) as one,
        leader.agent("n2", description=OVERLAY) as two,
    ):
        for agent in (one, two):
            assert (await acked_update(agent)).complete
        await leader.put(in_back("a", "n2"))
        await acked_update(two)
        assert await task_ids(two, "connected") == ["a"]
        await leader.put(in_back("b", "n1"))
        updates = [await update_of(agent, "b") for agent in (one, two)]
        assert [[peer.task_id for peer in update.changes[0].peers] for update in updates] == [["b", "a"], ["b"]]
        assert not (await changed_task(one)).connected
        for agent, update in zip((one, two), updates, strict=True):
            await agent.send(network_ack=encode(NetworkAck(update.version)))
        assert await task_ids(one, "connected") == ["b"]


async def test_task_may_start_after_the_time_limit_if_a_node_does_not_acknowledge(monkeypatch) -> None:
    monkeypatch.setattr(acks, "LIMIT", SECOND)
    async with leading(prepare=prepare) as leader, leader.agent("n1", description=OVERLAY) as agent:
        await agent.next("networks")
        await leader.put(in_back("a", "n1"))
        assert await task_ids(agent, "connected") == ["a"]


async def test_task_may_start_at_once_if_no_node_supports_networks() -> None:
    async with leading(prepare=prepare) as leader, leader.agent("n1") as agent:
        await agent.next("assignments")
        await leader.put(in_back("a", "n1"))
        assert list((await changed_task(agent)).connected) == ["a"]
        assert not [message for message in agent.seen if message.HasField("networks")]


async def test_task_in_preparation_may_start_under_a_new_leader() -> None:
    async def prepare_task(leader: Leader) -> None:
        await prepare(leader)
        await leader.put(in_back("a", "n1", TaskState.PREPARING))

    async with leading(prepare=prepare_task) as leader, leader.agent("n1", description=OVERLAY) as agent:
        await acked_update(agent)
        assert await task_ids(agent, "connected") == ["a"]


async def test_task_may_stop_when_all_nodes_have_stopped_sending_connections_to_it(long_timeouts: None) -> None:
    async def prepare_tasks(leader: Leader) -> None:
        await prepare(leader)
        await leader.put(in_back("a", "n1", TaskState.RUNNING), in_back("b", "n2", TaskState.RUNNING))

    async with (
        leading(prepare=prepare_tasks) as leader,
        leader.agent("n1", description=OVERLAY) as one,
        leader.agent("n2", description=OVERLAY) as two,
    ):
        for agent in (one, two):
            peers = (await acked_update(agent)).changes[0].peers
            assert {peer.task_id for peer in peers if peer.serving} == {"a", "b"}
        await one.until_assigned()
        await leader.put(in_back("a", "n1", TaskState.RUNNING, TaskState.SHUTDOWN))
        updates = [await update_of(agent, "a") for agent in (one, two)]
        assert [[peer.serving for peer in update.changes[0].peers] for update in updates] == [[False], [False]]
        assert not (await changed_task(one)).released
        for agent, update in zip((one, two), updates, strict=True):
            await agent.send(network_ack=encode(NetworkAck(update.version)))
        assert await task_ids(one, "released") == ["a"]


async def test_network_error_is_stored_on_the_node() -> None:
    async with leading(prepare=prepare) as leader, leader.agent("n1", description=OVERLAY) as agent:
        version = load(NetworkUpdate, await agent.next("networks")).version
        errors = (NetworkError("back", "UDP port 4789 is in use" * 100), NetworkError("deleted", "no such network"))
        await agent.send(network_ack=encode(NetworkAck(version, errors)))
        stored = (NetworkError("back", errors[0].message[:300]),)
        await eventually("the error is stored", lambda: leader.node("n1").network_errors == stored)
        await agent.send(network_ack=encode(NetworkAck(version)))
        await eventually("the error is removed", lambda: not leader.node("n1").network_errors)


async def test_removed_network_is_removed_from_its_nodes() -> None:
    async with leading(prepare=prepare) as leader, leader.agent("n1", description=OVERLAY) as agent:
        await leader.put(in_back("a", "n1"))
        await update_of(agent, "a")

        def remove(tx: Transaction) -> None:
            tx.delete(Task, "a")
            tx.delete(Network, "back")

        await leader.change(remove)
        assert (await acked_update(agent)).removed == ("back",)
