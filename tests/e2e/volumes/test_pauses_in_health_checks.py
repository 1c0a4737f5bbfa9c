"""Pauses that meet the start of a health check. With an `inspect` in such a pause, Docker 20.10 deadlocks."""

import asyncio

import pytest

from core.clock import MILLISECOND
from core.model import HealthCheck
from tests.support.servers.engine_node import SLEEP, engine, make_task, node
from worker.engine.calls import Engine
from worker.executor.docker.pauses import DockerPauses

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

__all__ = ["engine", "node"]


async def test_container_is_resumed_after_each_of_many_pauses(engine, node, tmp_path):
    task = make_task(*SLEEP, health_check=HealthCheck(("CMD", "true"), MILLISECOND, retries=100))
    container = (await node.run(task)).container.container_id
    client = Engine(engine.url)
    pausing = DockerPauses(client, tmp_path)
    for _ in range(40):
        async with pausing.paused([container], 30):
            inspecting = asyncio.create_task(client.inspect(container))
            await asyncio.wait([inspecting], timeout=0.5)
        await inspecting
        assert await pausing.execute(container, ("true",)) == (0, "")
    await client.close()
