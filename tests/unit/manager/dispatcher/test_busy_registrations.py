"""Registrations that have to wait for the store."""

import asyncio

from core.codec import encode
from core.model import NodeDescription, Role, TaskState, TaskStatus
from identity.model import NodeIdentity
from manager.dispatcher.inbox import MAX_STATUSES
from manager.dispatcher.nodes import Machine
from proto import dispatcher_pb2 as pb
from tests.support.memory.leading import leading, make_task
from tests.support.waiting import eventually

MACHINE = Machine(addr="192.0.2.1")


async def test_registration_is_stored_before_earlier_status_reports() -> None:
    names = [f"task{number}" for number in range(MAX_STATUSES)]
    async with leading() as leader:
        await leader.put(*(make_task(name, "n2") for name in names))
        order = []
        leader.store.watch(lambda commit: order.extend(event.object.id for event in commit.events))
        async with leader.agent("n2") as reporting:
            await reporting.welcomed()
            status = TaskStatus(state=TaskState.FAILED, err="x" * 1_000)
            updates = [pb.TaskStatusUpdate(task_id=name, status=encode(status)) for name in names]
            term, session = leader.dispatcher._term, leader.dispatcher.sessions["n2"]
            order.clear()
            term.receive(session, pb.AgentMessage(status=pb.StatusReport(sequence=1, updates=updates)))
            await term.register(
                NodeIdentity("n1", Role.WORKER, "c"), NodeDescription(hostname="late"), MACHINE, pb.Register()
            )
            await reporting.next("status_ack")
    assert order == ["n1", *names]


async def test_node_that_gives_up_its_registration_gets_no_tasks() -> None:
    async with leading() as leader:
        identity, description = NodeIdentity("n1", Role.WORKER, "c"), NodeDescription(hostname="gone")
        registering = asyncio.create_task(leader.dispatcher.register(identity, description, MACHINE, pb.Register()))
        await asyncio.sleep(0)
        registering.cancel()
        await eventually("the registration is stored", lambda: leader.node("n1").description == description)
        assert leader.dispatcher.is_suspect("n1")
