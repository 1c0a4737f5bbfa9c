"""Two machines with one node's certificate, with the real dispatcher and agents in simulated time."""

import asyncio
from collections.abc import Awaitable, Callable
from random import Random

import pytest

from core.model import Node, NodeState
from manager.state.store import Commit
from tests.support.fakes.fake_executor import FakeExecutor
from tests.support.fakes.programs import ProgramLoop
from tests.support.memory.large_cluster import ADDRESSES, Costs, LargeCluster
from worker.database import MemoryDatabase

pytestmark = pytest.mark.slow
COSTS = Costs(connection=0.002, registration=0.008, message=0.0004, entry=0.008, byte=8e-7)
NODE = "node-0"
FIRST, SECOND = "192.0.2.1", "192.0.2.2"
SETTLED = 90
"""Simulated seconds."""


class Machine:
    def __init__(self, cluster: LargeCluster, machine_id: str) -> None:
        self._cluster = cluster
        self._id = machine_id
        self._database = MemoryDatabase()
        self.executor = FakeExecutor(NODE)

    def start(self, addr: str) -> None:
        agent = self._cluster.agent(NODE, self.executor, self._database, addr, self._id)
        self._running = asyncio.create_task(agent.run())

    async def stop(self) -> None:
        self._running.cancel()
        await asyncio.wait([self._running])


class World:
    """A node whose task runs on the machine `original`. An empty id stands for unknown hardware."""

    def __init__(self, seed: int, machine_id: str) -> None:
        self.random = Random(seed)
        self.cluster = LargeCluster(1, COSTS)
        self.original = Machine(self.cluster, machine_id)
        self.clone = Machine(self.cluster, machine_id and "clone")
        self.was_down = False

    @property
    def node(self) -> Node:
        return self.cluster.store.node(NODE)

    def task_ids(self) -> list[str]:
        return [task.id for task in self.cluster.store.tasks()]

    async def start(self) -> None:
        await self.cluster.bootstrap()
        self.cluster.elect(ADDRESSES[0])
        self.original.start(FIRST)
        await self.cluster.create_service("db", 1)
        await asyncio.sleep(SETTLED + self.random.uniform(0, 10))
        assert self.cluster.is_complete()
        self.cluster.store.watch(self._observe)

    async def disturb(self) -> None:
        """Change the leader, or restart the original's daemon."""
        await asyncio.sleep(self.random.uniform(0, 30))
        if self.random.random() < 0.5:
            self.cluster.elect(self.random.choice([addr for addr in ADDRESSES if addr != self.cluster.leader]))
            await asyncio.sleep(1)
            return
        await self.original.stop()
        await asyncio.sleep(self.random.uniform(0, 2))
        self.original.start(FIRST)

    def _observe(self, commit: Commit) -> None:
        self.was_down |= self.node.status.state is NodeState.DOWN


def simulate(scenario: Callable[[World], Awaitable[None]], seed: int, machine_id: str) -> None:
    async def run() -> None:
        world = World(seed, machine_id)
        await world.start()
        await scenario(world)

    with asyncio.Runner(loop_factory=ProgramLoop) as runner:
        runner.run(run())


@pytest.mark.parametrize("seed", range(10))
@pytest.mark.parametrize("machine_id", ["first", ""])
def test_clone_gets_no_task_while_leaders_change_and_the_original_restarts(seed: int, machine_id: str) -> None:
    async def scenario(world: World) -> None:
        tasks = world.task_ids()
        world.clone.start(SECOND)
        for _ in range(5):
            await world.disturb()
        await asyncio.sleep(SETTLED)
        assert world.cluster.is_complete()
        assert (world.node.status.addr, world.task_ids(), world.was_down) == (FIRST, tasks, False)
        assert not world.clone.executor.containers

    simulate(scenario, seed, machine_id)


@pytest.mark.parametrize("seed", range(10))
@pytest.mark.parametrize("machine_id", ["first", ""])
def test_node_keeps_its_task_when_its_address_changes(seed: int, machine_id: str) -> None:
    async def scenario(world: World) -> None:
        tasks = world.task_ids()
        await world.original.stop()
        await asyncio.sleep(world.random.uniform(0, 2))
        world.original.start(SECOND)
        await asyncio.sleep(SETTLED)
        assert world.cluster.is_complete()
        assert (world.node.status.addr, world.task_ids(), world.was_down) == (SECOND, tasks, False)

    simulate(scenario, seed, machine_id)


def test_copy_continues_the_node_once_the_original_is_off() -> None:
    async def scenario(world: World) -> None:
        await world.original.stop()
        world.clone.start(SECOND)
        await asyncio.sleep(SETTLED)
        assert world.cluster.is_complete()
        assert (world.node.machine_id, world.was_down) == ("clone", True)

    simulate(scenario, 0, "first")
