"""Two machines that call the leader with one node's certificate."""

import pytest

from core.clock import SECOND
from core.errors import AlreadyExists, FailedPrecondition
from core.model import NodeDescription, NodeState, Role
from identity.model import NodeIdentity
from manager.diagnosis.nodes import of_nodes
from manager.dispatcher.clones import REPORTED_FOR
from manager.dispatcher.nodes import Machine
from manager.finding import Code
from proto import dispatcher_pb2 as pb
from tests.support.fakes.clock import ManualClock
from tests.support.memory.leading import leading
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow
FIRST = Machine("first", "192.0.2.1", "192.0.2.1")
SECOND_MACHINE = Machine("second", "192.0.2.2", "192.0.2.2")


class World:
    def __init__(self, leader, clock):
        self.leader = leader
        self.clock = clock

    @property
    def node(self):
        return self.leader.node("n1")

    async def register(self, machine):
        await eventually("the term has begun", lambda: self.leader.dispatcher._term)
        identity = NodeIdentity("n1", Role.WORKER, "c")
        return await self.leader.dispatcher.register(identity, NodeDescription(hostname="w1"), machine, pb.Register())

    async def refuse(self, first, clone):
        term, session = await self.register(first)
        for _ in range(5):  # more than a node may register
            with pytest.raises(FailedPrecondition):
                await self.register(clone)
        self.clock.advance(2 * SECOND)
        term.receive(session, pb.AgentMessage(heartbeat=pb.Heartbeat()))
        with pytest.raises(AlreadyExists, match=first.addr):
            await self.register(clone)
        assert not session.closed

    async def let_node_go_down(self):
        self.clock.advance(5 * SECOND)
        await eventually("the node is down", lambda: self.node.status.state is NodeState.DOWN)

    def findings(self):
        return [item.message for item in of_nodes(self.leader.store, now=0) if item.code is Code.CLONE]


@pytest.fixture
async def world():
    clock = ManualClock()
    async with leading(clock) as leader:
        yield World(leader, clock)


@pytest.mark.parametrize(
    ("first", "clone"),
    [
        (FIRST, SECOND_MACHINE),
        (FIRST, SECOND_MACHINE._replace(addr=FIRST.addr)),
        (FIRST._replace(id=""), SECOND_MACHINE._replace(id="")),
    ],
    ids=["own address", "same advertised address", "earlier version"],
)
async def test_first_machine_keeps_its_session_and_both_addresses_are_reported(world, first, clone):
    await world.refuse(first, clone)
    await eventually("the clone is reported", world.findings)
    (message,) = world.findings()
    assert "192.0.2.1" in message
    assert "192.0.2.2" in message
    await world.register(first)


async def test_same_machine_may_change_its_address_at_once(world):
    await world.register(FIRST)
    await world.register(SECOND_MACHINE._replace(id=FIRST.id))
    assert world.node.status.addr == "192.0.2.2"


@pytest.mark.parametrize("is_closed", [False, True])
async def test_node_without_a_machine_id_continues_at_a_new_address_without_going_down(world, is_closed):
    term, session = await world.register(FIRST._replace(id=""))
    if is_closed:
        term.session_ended(session)
    due = term.liveness.next_deadline()
    for step in (0, due - world.clock.now() - 1):
        world.clock.advance(step)
        with pytest.raises(FailedPrecondition):
            await world.register(SECOND_MACHINE._replace(id=""))
    world.clock.advance(1)
    assert term.liveness.take_overdue(world.clock.now()) == []
    await world.register(SECOND_MACHINE._replace(id=""))
    assert (world.node.status.state, world.node.status.addr) == (NodeState.READY, "192.0.2.2")


async def test_calls_from_another_address_postpone_the_deadline_only_once(world):
    term, _ = await world.register(FIRST._replace(id=""))
    due = term.liveness.next_deadline()
    for _ in range(3):
        with pytest.raises(FailedPrecondition):
            await world.register(SECOND_MACHINE._replace(id=""))
    assert term.liveness.next_deadline() == due + term.liveness.timing.retry_limit


async def test_new_hardware_continues_a_node_that_is_down_despite_a_late_heartbeat(world):
    term, session = await world.register(FIRST)
    for _ in range(2):
        with pytest.raises(FailedPrecondition):
            await world.register(SECOND_MACHINE)
        world.clock.advance(SECOND // 2)
        term.receive(session, pb.AgentMessage(heartbeat=pb.Heartbeat()))
    await world.let_node_go_down()
    await world.register(SECOND_MACHINE)
    assert (world.node.machine_id, world.node.clones) == ("second", ())


async def test_new_leader_waits_for_the_first_machine(world):
    await world.register(FIRST)
    await world.leader.stop()
    world.leader.begin()
    with pytest.raises(FailedPrecondition):
        await world.register(SECOND_MACHINE._replace(addr=FIRST.addr))
    await world.register(FIRST)


async def test_clone_of_an_earlier_version_stays_out_and_is_reported_until_it_is_off(world):
    clone = SECOND_MACHINE._replace(id="")
    await world.refuse(FIRST, clone)
    await eventually("the clone is reported", world.findings)
    await world.let_node_go_down()
    await world.leader.stop()
    world.leader.begin()
    with pytest.raises(AlreadyExists):
        await world.register(clone)
    assert world.findings()
    world.clock.advance(REPORTED_FOR)
    await eventually("the report ends", lambda: not world.findings())
