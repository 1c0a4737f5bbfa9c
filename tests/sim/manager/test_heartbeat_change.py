"""The leader is lost around a change of the heartbeat period, while the agents' connections have the old ping times."""

import asyncio
from collections.abc import Coroutine
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import NodeState
from manager.control.api import NO_ROTATIONS
from manager.state.store import Transaction
from manager.transactions.cluster import update_cluster
from tests.support.fakes.programs import ProgramLoop
from tests.support.memory.large_cluster import ADDRESSES, Costs, Disturbances, LargeCluster, LoopClock, settle

FAST = Costs(connection=0.001, registration=0.001, message=0.0001, entry=0.001, byte=0)
ELECTION = 1.0
"""In seconds."""


def simulate(work: Coroutine[None, None, None]) -> None:
    with asyncio.Runner(loop_factory=ProgramLoop) as runner:
        runner.run(work)


async def set_period(cluster: LargeCluster, seconds: int) -> None:
    def change(tx: Transaction) -> None:
        spec = replace(tx.cluster.spec, heartbeat_period=seconds * SECOND)
        update_cluster(tx, tx.cluster.meta.version, spec, NO_ROTATIONS, LoopClock(asyncio.get_running_loop()).now())

    leader = cluster.managers[cluster.leader]
    await leader.program.create_task(leader.replicator.update(change))


async def connected_with_period(seconds: int) -> LargeCluster:
    """Return a cluster whose daemons have just restarted, as in an upgrade. They have no standby sessions yet."""
    cluster = LargeCluster(5, FAST)
    await cluster.bootstrap()
    cluster.elect(ADDRESSES[0])
    await set_period(cluster, seconds)
    cluster.start_agents()
    await settle(cluster, Disturbances(cluster))
    await cluster.stop_agents()
    cluster.start_agents()
    await asyncio.sleep(0.5)
    assert [link.timeouts.period for link in cluster.links] == [max(seconds, 2)] * 5
    return cluster


async def lose_leader(cluster: LargeCluster) -> None:
    cluster.hang_leader()
    await asyncio.sleep(ELECTION)
    cluster.elect(ADDRESSES[1])


@pytest.mark.parametrize("periods", [(20, 1), (5, 1), (60, 20, 1), (1, 20)], ids=str)
@pytest.mark.parametrize("pause", [0, 0.1, 2])
def test_lost_leader_just_after_the_change_marks_no_node_down(periods: tuple[int, ...], pause: float) -> None:
    async def run() -> None:
        first, *later = periods
        cluster = await connected_with_period(first)
        disturbances = Disturbances(cluster)
        for period in later:
            await set_period(cluster, period)
        if pause:
            await asyncio.sleep(pause)
        await lose_leader(cluster)
        await settle(cluster, disturbances)
        await cluster.stop_agents()

    simulate(run())


def test_agents_and_new_leaders_use_only_the_lowered_period_after_a_while() -> None:
    async def run() -> None:
        cluster = await connected_with_period(20)
        disturbances = Disturbances(cluster)
        await set_period(cluster, 1)
        await asyncio.sleep(60)
        assert {link.timeouts.ping for link in cluster.links} == {2}
        assert disturbances.found == []
        await cluster.stop_agents()
        await lose_leader(cluster)
        await asyncio.sleep(5)
        assert {node.status.state for node in cluster.store.nodes()} == {NodeState.DOWN}

    simulate(run())
