"""Standby sessions on a manager that becomes the leader.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.codec import encode
from core.errors import NotLeader, OutOfSequence
from core.model import Node, NodeDescription, NodeState, NodeStatus, TaskState
from proto import dispatcher_pb2 as pb
from tests.support.fakes.clock import ManualClock
from tests.support.memory.leading import leading, make_service, make_task
from tests.support.waiting import eventually

DESCRIPTION = NodeDescription(hostname="host")
ADDR = "192.0.2.1"
READY = NodeStatus(NodeState.READY, addr=ADDR)


@asynccontextmanager
async def following(clock=None):
    """Run a follower. Its nodes n1 and n2 are ready, and n1 has a task."""

    def register(tx):
        for node in list(tx.nodes()):
            tx.update(replace(node, description=DESCRIPTION, status=READY))

    async with leading(clock) as manager:
        await manager.resign()
        manager.apply(register)
        manager.apply(lambda tx: [tx.create(make_service()), tx.create(make_task("a", "n1"))])
        yield manager


@asynccontextmanager
async def standby(manager, node_id="n1"):
    async with manager.silent_agent(node_id) as agent:
        waiting = manager.dispatcher._standbys._turns
        before = waiting.get(node_id)
        await agent.send(register=pb.Register(description=encode(DESCRIPTION), addr=ADDR, standby=True))
        await eventually("the manager holds the session", lambda: waiting.get(node_id) not in (None, before))
        yield agent


def elect(manager):
    manager.consensus.leadership = replace(manager.consensus.leadership, term=3, is_leader=True)
    manager.begin()


async def test_DSP_04_node_with_a_standby_session_stays_ready_and_gets_its_tasks():
    async with following() as manager, standby(manager) as agent:
        before = manager.node("n1")
        elect(manager)
        assert (await agent.next("welcome")).term == 3
        assert [task.id for task in (await agent.next("assignments")).tasks.tasks] == ["a"]
        await agent.report(1, a=TaskState.RUNNING)
        await agent.next("status_ack")
        assert manager.store.task("a").status.state is TaskState.RUNNING
        assert manager.node("n1") == before
        assert manager.node("n2").status.state is NodeState.UNKNOWN


async def test_node_that_does_not_use_its_session_is_marked_as_down():
    clock = ManualClock()
    async with following(clock) as manager, standby(manager) as agent:
        elect(manager)
        await agent.welcomed()
        clock.advance(3 * SECOND)
        await eventually("the node is down", lambda: manager.node("n1").status.state is NodeState.DOWN)


async def test_follower_names_the_leader_when_the_agent_asks():
    async with following() as manager, standby(manager) as agent:
        await agent.send(heartbeat=pb.Heartbeat())
        error = await agent.end()
        assert isinstance(error, NotLeader)
        assert error.leader == "two:2377"


@pytest.mark.parametrize(
    "change",
    [
        lambda tx: tx.update(replace(tx.node("n1"), status=replace(READY, state=NodeState.DOWN))),
        lambda tx: tx.update(replace(tx.node("n1"), status=replace(READY, addr="192.0.2.2"))),
        lambda tx: tx.update(replace(tx.node("n1"), description=NodeDescription(hostname="renamed"))),
        lambda tx: tx.delete(Node, "n1"),
    ],
    ids=["down", "address", "description", "removed"],
)
async def test_outdated_registration_is_refused(change):
    async with following() as manager, standby(manager) as agent:
        manager.apply(change)
        elect(manager)
        assert "register again" in (await agent.end()).message
        await eventually(
            "no node is ready", lambda: all(node.status.state is not NodeState.READY for node in manager.store.nodes())
        )
        assert not manager.dispatcher.sessions


async def test_second_standby_session_of_a_node_replaces_the_first():
    async with following() as manager, standby(manager) as first, standby(manager) as second:
        assert isinstance(await first.end(), NotLeader)
        elect(manager)
        await second.welcomed()


async def test_node_whose_standby_session_has_ended_is_unknown_to_the_new_leader():
    async with following() as manager:
        async with standby(manager):
            pass
        await eventually("the session has ended", lambda: not manager.dispatcher._standbys._turns)
        elect(manager)
        await eventually("the node is unknown", lambda: manager.node("n1").status.state is NodeState.UNKNOWN)


async def test_leader_refuses_a_standby_session_and_keeps_the_session_of_the_node():
    async with leading() as leader, leader.agent("n1") as agent, leader.silent_agent("n1") as other:
        await agent.welcomed()
        await other.send(register=pb.Register(description=encode(DESCRIPTION), standby=True))
        assert isinstance(await other.end(), OutOfSequence)
        assert leader.dispatcher.sessions["n1"].id == agent.session_id
