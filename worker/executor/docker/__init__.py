"""Runs tasks as containers of the local Docker Engine."""

import asyncio
import os
import shutil
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from pathlib import Path

from core.model import GenericResource, NodeDescription, Platform, Task
from worker.engine.calls import Engine
from worker.engine.client import DEFAULT_URL
from worker.executor import NoVolumeGuard, ProjectMounts, VolumeGuard
from worker.executor.docker.containers import Containers
from worker.executor.docker.controller import DockerController, Shared
from worker.executor.docker.describe import GPU_PROGRAMS, description, swarm_subnets
from worker.executor.docker.files import TaskFiles
from worker.executor.docker.hooks import Hooks
from worker.executor.docker.images import Images
from worker.executor.docker.sockets import SocketMounts
from worker.images import Puller
from worker.network import Networks, NoNetworks
from worker.router.proxy import Proxy
from worker.task_errors import TaskError, TemporaryError

CONCURRENCY_PER_CPU = 4
"""How many containers per CPU are created, started or removed at the same time. With 2 CPUs, the engine started 8.9
containers per second with a total limit of 4, and 9.7 with 8 or 16."""


class DockerExecutor:
    """Create this on the event loop.

    `concurrency` limits how many containers are created, started or removed at the same time; 0 means
    `CONCURRENCY_PER_CPU` for each CPU. `generic_resources` are added to those that the engine reports.
    Tasks with hooks need the folder `hook_records`, and router tasks need `proxy`.
    """

    def __init__(
        self,
        cluster_id: str,
        node_id: str,
        files: TaskFiles,
        url: str = DEFAULT_URL,
        concurrency: int = 0,
        generic_resources: Sequence[GenericResource] = (),
        networks: Networks | None = None,
        volume_guard: VolumeGuard | None = None,
        sockets: SocketMounts | None = None,
        project: ProjectMounts | None = None,
        puller: Puller | None = None,
        hook_records: Path | None = None,
        proxy: Proxy | None = None,
    ) -> None:
        self._engine = Engine(url)
        self._generic_resources = generic_resources
        self._containers = Containers(self._engine, cluster_id, node_id)
        self._shared = Shared(
            engine=self._engine,
            containers=self._containers,
            images=Images(puller or self._engine),
            files=files,
            networks=networks or NoNetworks(),
            slots=asyncio.Semaphore(concurrency or CONCURRENCY_PER_CPU * (os.cpu_count() or 1)),
            cluster_id=cluster_id,
            node_id=node_id,
            volume_guard=volume_guard or NoVolumeGuard(),
            sockets=sockets,
            project=project,
            hooks=Hooks(self._engine, hook_records) if hook_records else None,
            proxy=proxy,
        )

    def resume(self, task_ids: Collection[str]) -> None:
        self._shared.files.sweep(task_ids)
        if self._shared.project is not None:
            self._shared.project.sweep(task_ids)
        if self._shared.hooks is not None:
            self._shared.hooks.sweep(task_ids)

    async def run(self) -> None:
        await self._containers.follow()

    async def close(self) -> None:
        self._shared.files.close()
        if self._shared.project is not None:
            self._shared.project.close()
        await self._engine.close()

    async def describe(self) -> NodeDescription:
        try:
            has_gpu_program = any(map(shutil.which, GPU_PROGRAMS))
            info = await self._engine.info()
            found = description(info, self._generic_resources, has_gpu_program)
            return replace(found, host_routes=await swarm_subnets(self._engine, info))
        except (TaskError, TemporaryError) as error:
            host = os.uname()
            platform = Platform(architecture=host.machine, os=host.sysname.lower())
            return NodeDescription(hostname=host.nodename, platform=platform, engine_error=str(error))

    def on_change(self, callback: Callable[[], None]) -> None:
        self._containers.on_change = callback

    def controller(self, task: Task) -> DockerController:
        return DockerController(self._shared, task)

    async def adopted(self) -> Collection[str]:
        return self._containers.known()
