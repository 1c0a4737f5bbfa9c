"""Fixtures that run agents with simulated managers on an event loop with simulated time."""

import asyncio
from collections.abc import AsyncIterator, Callable
from random import Random
from typing import Any

import pytest

from tests.support.fakes.clock import ManualClock
from tests.support.fakes.dispatcher import FakeManagers
from tests.support.fakes.fake_executor import FakeExecutor
from tests.support.fakes.no_published_ports import NoPublishedPorts
from tests.support.fakes.warp import WarpLoop
from worker.agent import Agent
from worker.database import MemoryDatabase

StartAgent = Callable[..., Agent]
LoopFactory = Callable[[], asyncio.AbstractEventLoop]


def pytest_asyncio_loop_factories(config: pytest.Config, item: pytest.Function) -> dict[str, LoopFactory]:
    """Run each test with simulated time (WarpLoop), unless its module sets another event loop as `LOOP`.

    Tests with threads or sockets need real time.
    """
    return {"loop": getattr(item.module, "LOOP", WarpLoop)}


@pytest.fixture
def cluster() -> FakeManagers:
    return FakeManagers("m1:2377", "m2:2377", "m3:2377")


@pytest.fixture
def executor() -> FakeExecutor:
    return FakeExecutor()


@pytest.fixture
async def start_agent(cluster: FakeManagers, executor: FakeExecutor) -> AsyncIterator[StartAgent]:
    """Return a function that starts an agent.

    The function's attribute `stop` stops an agent as the daemon does when it shuts down.
    """
    running: dict[Agent, asyncio.Task[None]] = {}

    def start(**changes: Any) -> Agent:
        arguments: dict[str, Any] = {
            "connect": cluster.connect,
            "managers": ["m1:2377"],
            "executor": executor,
            "database": MemoryDatabase(),
            "published_ports": NoPublishedPorts(),
            "clock": ManualClock(),
            "rng": Random(1),
            "on_info": lambda info: None,
        }
        agent = Agent(**(arguments | changes))
        running[agent] = asyncio.create_task(agent.run())
        return agent

    async def stop(agent: Agent) -> None:
        running[agent].cancel()
        await asyncio.wait([running[agent]])

    start.stop = stop
    yield start
    for agent in running:
        await stop(agent)
        assert running[agent].cancelled(), running[agent].exception()
