"""The leader's clock, log and loop together follow a step of the system's clock."""

import asyncio

import pytest

from core.clock import SECOND, SteadyClock, WallClock
from core.model import Cluster, Node
from manager.server import cluster_clock
from manager.server.cluster_clock import ClusterClock
from manager.server.leader import LeaderLoop
from manager.state.replicator import Replicator
from manager.state.store import Store
from tests.support.memory.one_manager import LoneConsensus
from tests.support.waiting import eventually

DAY = 24 * 3600 * SECOND


class WrongClock(WallClock):
    error = 0

    def now(self) -> int:
        return super().now() + self.error


class AgeWatcher:
    """A controller that records the age of a node at each turn, and the time of its start."""

    def __init__(self, ages: list[int], starts: list[int]) -> None:
        self._ages = ages
        self._starts = starts

    def start(self, tx, now: int) -> int:
        self._starts.append(now)
        return now

    def step(self, tx, events, now: int) -> int:
        self._ages.append(now - tx.node("n").meta.created_at)
        return now + SECOND // 1000


@pytest.mark.parametrize("step", [80 * DAY, -80 * DAY])
async def test_controllers_start_again_on_the_new_clock_and_never_see_a_wrong_age(monkeypatch, step: int):
    monkeypatch.setattr(cluster_clock, "CHECK_SECONDS", 0.001)
    store, system, ages, starts = Store(), WrongClock(), [], []
    clock = ClusterClock(store, SteadyClock(), system)
    replicator = Replicator(store, LoneConsensus(store), clock)
    clock.take_over()
    await replicator.update(lambda tx: (tx.create(Cluster("c")), tx.create(Node("n"))))
    loop = LeaderLoop(store, replicator, clock, lambda: [AgeWatcher(ages, starts)])
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(clock.keep(replicator)), group.create_task(loop.run())]
        await eventually("the controller runs", lambda: ages)
        system.error = step
        await eventually("it starts again", lambda: len(starts) == 2)
        count = len(ages)
        await eventually("it runs again", lambda: len(ages) > count)
        for task in tasks:
            task.cancel()
    assert round((starts[1] - starts[0]) / DAY) * DAY == step
    assert ages == sorted(ages)
    assert ages[-1] < DAY
