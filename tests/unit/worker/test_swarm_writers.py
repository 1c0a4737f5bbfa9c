"""Which containers of Docker Swarm keep a task from starting."""

import asyncio
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from core.model import ContainerSpec, Mount, MountType, Task, TaskSpec
from worker.executor.docker.swarm_writers import SwarmWriters
from worker.executor.labels import TASK_LABEL
from worker.task_errors import BlockedError

LOOP = asyncio.SelectorEventLoop
SWARM = {"com.docker.swarm.task.id": "t1", "com.docker.swarm.service.name": "db"}
VOLUME = Mount(type=MountType.VOLUME, source="data")
LISTED = {"Name": "data", "Source": "/var/lib/docker/volumes/data/_data", "RW": True}


def bind(path: str) -> tuple[Mount, dict[str, Any]]:
    return Mount(type=MountType.BIND, source=path), {"Source": path.rstrip("/"), "RW": True}


@pytest.mark.parametrize(
    ("mount", "listed", "labels", "blocks"),
    [
        (VOLUME, LISTED, SWARM, True),
        (VOLUME, {**LISTED, "RW": False}, SWARM, False),
        (VOLUME, {**LISTED, "Name": "other"}, SWARM, False),
        (Mount(type=MountType.VOLUME, source="data", read_only=True), LISTED, SWARM, False),
        (VOLUME, LISTED, {**SWARM, TASK_LABEL: "t1"}, False),
        (VOLUME, LISTED, None, False),
        (*bind("/srv/data/"), SWARM, True),
        (*bind("/var/run/docker.sock"), SWARM, False),
        (*bind("/var/log"), SWARM, False),
    ],
)
async def test_task_is_blocked_only_if_it_and_swarms_container_write_the_same_data(
    mount: Mount, listed: Any, labels: Any, blocks: bool
) -> None:
    entry = {"Id": "c1", "Names": ["/db.1.t1"], "Labels": labels, "Mounts": [listed]}
    engine = Mock(live_containers_with=AsyncMock(return_value=[entry]), wait=AsyncMock())
    guard, task = SwarmWriters(engine), Task(spec=TaskSpec(ContainerSpec(mounts=(mount,))))
    if blocks:
        with pytest.raises(BlockedError, match="Docker Swarm's service db writes to"):
            await guard.check(task)
    else:
        await guard.check(task)
    await guard.wait()
    assert engine.wait.await_count == blocks
