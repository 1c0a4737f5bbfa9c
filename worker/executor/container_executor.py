"""Runs tasks as containers of a backend. Implements `worker.executor.Executor`."""

import asyncio
import os
from collections.abc import Callable, Collection
from pathlib import Path

from core.model import NodeDescription, Platform, Task
from worker.executor import NoVolumeGuard, ProjectMounts, VolumeGuard
from worker.executor.backend import Backend
from worker.executor.controller import ContainerController, PortRefusal, Shared
from worker.executor.files import TaskFiles
from worker.executor.hooks import Hooks
from worker.executor.image_files import ImageFiles
from worker.executor.pulls import Pulls
from worker.executor.sockets import SocketMounts
from worker.executor.unnamed_volumes import UnnamedVolumes
from worker.images import Puller
from worker.images.synced_layers import SyncedLayers
from worker.network import Networks, NoNetworks
from worker.router.proxy import Proxy
from worker.task_errors import TaskError, TemporaryError
from worker.volumes.first_copies import FirstCopies

CONCURRENCY_PER_CPU = 4
"""How many containers per CPU are created, started or removed at the same time. With 2 CPUs, the engine started 8.9
containers per second with a total limit of 4, and 9.7 with 8 or 16."""


class ContainerExecutor:
    """Create this on the event loop. The caller closes `backend`, because the node's other services use it too.

    Tasks with hooks need the folder `hook_records`, and router tasks need `proxy`.
    """

    def __init__(
        self,
        backend: Backend,
        node_id: str,
        files: TaskFiles,
        *,
        networks: Networks | None = None,
        volume_guard: VolumeGuard | None = None,
        sockets: SocketMounts | None = None,
        project: ProjectMounts | None = None,
        puller: Puller | None = None,
        hook_records: Path | None = None,
        proxy: Proxy | None = None,
        layers: SyncedLayers | None = None,
        first_copies: FirstCopies | None = None,
        unnamed: UnnamedVolumes | None = None,
        port_refusal: PortRefusal | None = None,
    ) -> None:
        self._layers = layers
        self._containers = backend.containers
        self._shared = Shared(
            backend=backend,
            pulls=Pulls(puller or backend.images),
            files=files,
            networks=networks or NoNetworks(),
            slots=asyncio.Semaphore(CONCURRENCY_PER_CPU * (os.cpu_count() or 1)),
            node_id=node_id,
            volume_guard=volume_guard or NoVolumeGuard(),
            sockets=sockets,
            project=project,
            hooks=Hooks(backend.execs, hook_records) if hook_records else None,
            proxy=proxy,
            first_copies=first_copies,
            unnamed=unnamed,
            port_refusal=port_refusal,
            image_files=ImageFiles(backend.containers, backend.volumes),
        )

    def resume(self, task_ids: Collection[str]) -> None:
        self._shared.files.sweep(task_ids)
        if self._shared.project is not None:
            self._shared.project.sweep(task_ids)
        if self._shared.hooks is not None:
            self._shared.hooks.sweep(task_ids)

    async def run(self) -> None:
        if self._layers is not None:
            await self._layers.recover()  # tasks wait for `follow`
        if self._shared.first_copies is not None:
            await self._shared.first_copies.recover()
        await self._containers.follow()

    async def close(self) -> None:
        self._shared.files.close()
        if self._shared.project is not None:
            self._shared.project.close()

    async def describe(self) -> NodeDescription:
        try:
            return await self._shared.backend.describe()
        except (TaskError, TemporaryError) as error:
            host = os.uname()
            platform = Platform(architecture=host.machine, os=host.sysname.lower())
            return NodeDescription(hostname=host.nodename, platform=platform, engine_error=str(error))

    def on_change(self, callback: Callable[[], None]) -> None:
        self._containers.on_change = callback

    def controller(self, task: Task) -> ContainerController:
        return ContainerController(self._shared, task)

    async def adopted(self) -> Collection[str]:
        return self._containers.known()
