"""Run tasks on a real engine with the agent's own worker code."""

import asyncio
import dataclasses
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from core.clock import SteadyClock
from core.ids import new_id
from core.model import ContainerSpec, LogOptions, PortConfig, ResourceRequirements, Resources, Task, TaskSpec, TaskState
from tests.support.servers.engine import PrivateEngine, engine
from tests.support.waiting import eventually
from worker.database import Database, MemoryDatabase
from worker.executor import VolumeGuard
from worker.executor.backend import Backend, BackendSettings
from worker.executor.container_executor import ContainerExecutor
from worker.executor.docker.backend import DockerBackend
from worker.executor.files import TaskFiles
from worker.executor.secrets_and_configs import SecretsAndConfigs
from worker.network import Networks
from worker.tasks.reporter import Reporter
from worker.tasks.worker import Worker

__all__ = ["SLEEP", "Node", "engine", "make_task", "node", "node_on"]

SLEEP = ("sleep", "1000")


def make_task(
    *args: str,
    ports: tuple[PortConfig, ...] = (),
    resources: Resources | None = None,
    template: dict[str, Any] | None = None,
    **spec: Any,
) -> Task:
    """Return a task.

    `spec` sets fields of the ContainerSpec. `template` sets fields of the TaskSpec. `resources` sets the limits.
    """
    container = ContainerSpec(args=args, **({"image": "busybox", "stop_grace_period": 0} | spec))
    requirements = ResourceRequirements(limits=resources) if resources is not None else None
    return Task(
        id=new_id(),
        service_id="service-1",
        service_name="web",
        slot=1,
        node_id="node-1",
        spec=TaskSpec(**{"container": container, "resources": requirements} | (template or {})),
        ports=ports,
        desired_state=TaskState.RUNNING,
    )


_NO_FOLDER = Path("/dev/null/records")


def docker_backend(url: str, cluster_id: str = "cluster-1", pause_records: Path = Path("/nowhere")) -> DockerBackend:
    return DockerBackend(
        BackendSettings(cluster_id, "node-1", url, Path("/nowhere"), pause_records, _NO_FOLDER, _NO_FOLDER)
    )


class Node:
    """A worker with an executor on `backend`."""

    def __init__(
        self,
        backend: Backend,
        database: Database,
        files: TaskFiles | None = None,
        networks: Networks | None = None,
        volume_guard: VolumeGuard | None = None,
        hook_records: Path | None = None,
    ) -> None:
        files = files or TaskFiles(Path("/nowhere"), SecretsAndConfigs())
        self.backend = backend
        self.executor = ContainerExecutor(
            self.backend, "node-1", files, networks=networks, volume_guard=volume_guard, hook_records=hook_records
        )
        self.worker = Worker(self.executor, database, Reporter(), SteadyClock())

    async def until(self, task: Task, state: TaskState):
        manager = self.worker.tasks[task.id]
        await eventually(f"{task.id} is {state.name}", lambda: manager.status.state >= state)
        return manager.status

    async def run(self, task: Task):
        """Start a task, wait until it runs or has ended, and return its status."""
        self.worker.update([task], [])
        return await self.until(task, TaskState.RUNNING)

    def want(self, task: Task, desired: TaskState) -> None:
        self.worker.update([dataclasses.replace(task, desired_state=desired)], [])

    async def log(self, task: Task, **options) -> list[bytes]:
        return [
            line.data
            async for batch in self.worker.tasks[task.id].controller.logs(LogOptions(**options))
            for line in batch
        ]


def node_on(
    engine: PrivateEngine, database: Database | None = None, cluster_id: str = "cluster-1", **options
) -> AbstractAsyncContextManager[Node]:
    backend = docker_backend(engine.url, cluster_id)
    return running(Node(backend, database or MemoryDatabase(), hook_records=engine.directory / "hooks", **options))


@asynccontextmanager
async def running(node: Node) -> AsyncIterator[Node]:
    """Run a node during the block. The containers keep running afterwards, as after a stop of the daemon."""
    following = asyncio.create_task(node.executor.run())
    node.worker.resume()
    yield node
    await node.worker.close()
    following.cancel()
    await asyncio.wait([following])
    await node.executor.close()
    await node.backend.close()


@pytest.fixture
async def node(engine: PrivateEngine) -> AsyncIterator[Node]:
    async with node_on(engine) as found:
        yield found
        engine.start()
        await found.worker.remove_everything()
