"""Puts together the parts that run tasks without an engine. Implements `worker.executor.backend.Backend`."""

import asyncio

from core.model import NodeDescription
from worker.executor.backend import BackendSettings
from worker.executor.native import execs, logs
from worker.executor.native.containers import NativeContainers
from worker.executor.native.describe import description
from worker.executor.native.images.store import NativeImages
from worker.executor.native.network.host import HostNetwork
from worker.executor.native.network.tasks import TaskNetworks
from worker.executor.native.pauses import NativePauses
from worker.executor.native.volume_engine import NativeVolumes
from worker.executor.native.volumes.tasks import TaskVolumes


class NativeBackend:
    def __init__(self, settings: BackendSettings) -> None:
        self.settings = settings
        task_volumes = TaskVolumes(settings.folder)
        self.bridges = HostNetwork()
        self.images = NativeImages(settings.folder / "images")
        self.containers = NativeContainers(
            settings.folder, settings.cgroup_parent, self.images, TaskNetworks(self.bridges), task_volumes, execs.check
        )
        self.execs = execs.NativeExecs(self.containers.get)
        self.volumes = NativeVolumes(task_volumes.named, self.containers)
        self.pauses = NativePauses(self.containers, self.execs, settings.pause_records)
        self._upkeep = asyncio.create_task(self._keep_up())

    async def describe(self) -> NodeDescription:
        return description(self.settings.generic_resources)

    async def leave(self) -> None:
        await self.bridges.remove()
        await self.containers.leave()

    async def close(self) -> None:
        self._upkeep.cancel()
        await asyncio.wait([self._upkeep])
        await self.containers.close()
        await self.execs.close()
        await self.bridges.close()

    async def _keep_up(self) -> None:
        """Run the background work, which must know the existing containers."""
        await self.containers.ready()
        async with asyncio.TaskGroup() as group:
            group.create_task(self.images.keep_clean())
            group.create_task(logs.rotate(self.containers.all))
