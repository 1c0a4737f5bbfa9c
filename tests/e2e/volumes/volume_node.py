"""A node that keeps volumes on a real engine. The test gives the leader's orders."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

from core.model import (
    CopyKind,
    LocalVolume,
    Mount,
    MountType,
    NodeVolumes,
    Task,
    VolumeClaim,
    VolumeHome,
    VolumeJob,
    VolumeJobKind,
    VolumeOrders,
)
from tests.support.fakes.clock import ManualClock
from tests.support.servers.engine import PrivateEngine
from tests.support.servers.engine_node import SLEEP, Node, docker_backend, make_task, node_on
from tests.support.waiting import eventually
from worker.volumes.claim_guard import ClaimGuard
from worker.volumes.interfaces import RunJob
from worker.volumes.reconciler import VolumeReconciler
from worker.volumes.removal import Removal
from worker.volumes.storage import LocalStorage


def task_on(home: VolumeHome, *command: str, is_shared: bool = False, **fields: Any) -> Task:
    """Return a task that claims the volume, and mounts it at /data. `fields` sets fields of the Task."""
    task = make_task(*command or SLEEP, mounts=(Mount(type=MountType.VOLUME, source=home.name, target="/data"),))
    return replace(task, volumes=(VolumeClaim(home.volume_id, home.name, home.generation, is_shared),), **fields)


class VolumeNode:
    tasks: Node

    def __init__(self, engine: PrivateEngine) -> None:
        self.clock = ManualClock()
        self.backend = docker_backend(engine.url)
        self.storage = LocalStorage(self.backend.volumes, self.clock, self.backend.images, self.backend.images)
        self.table: dict[VolumeJobKind, RunJob] = {VolumeJobKind.REMOVE: Removal(self.storage, self._find_task).run}
        self.reconciler = VolumeReconciler(self.storage, self.table, self.clock, steady=self.clock)
        self.volume_guard = ClaimGuard(self.storage, self.reconciler, self._find_task)
        self.reports: list[NodeVolumes] = []
        self._volumes = engine.directory / "data" / "volumes"

    def data(self, name: str) -> Path:
        return self._volumes / name / "_data"

    async def order(self, *items: VolumeHome | VolumeJob) -> NodeVolumes:
        """Give orders as in a new session, and return the first report."""
        homes = tuple(item for item in items if isinstance(item, VolumeHome))
        jobs = tuple(item for item in items if isinstance(item, VolumeJob))
        self.reports = []
        self.reconciler.offer(VolumeOrders(homes, jobs), self.reports.append)
        await eventually("the node reports", lambda: self.reports)
        return self.reports[0]

    async def until(self, condition: Callable[[NodeVolumes], object]) -> NodeVolumes:
        await eventually("the report is as expected", lambda: condition(self.reports[-1]))
        return self.reports[-1]

    async def until_volume(self, name: str, condition: Callable[[LocalVolume], object]) -> None:
        await self.until(lambda report: (volume := report.named(name)) is not None and condition(volume))

    async def add_copy(self, name: str, copy_id: str, kind: CopyKind, text: str) -> None:
        """Create a complete copy with the file `file`."""
        ((await self.storage.work_folder(name, copy_id, kind)) / "data" / "file").write_text(text)
        await self.storage.complete(name, copy_id, self.clock.now())

    async def text_of_copy(self, name: str, copy_id: str) -> str:
        folder = await self.storage.complete_folder(name, copy_id)
        assert folder is not None
        return (folder / "data" / "file").read_text()

    def _find_task(self, task_id: str) -> Task | None:
        manager = self.tasks.worker.tasks.get(task_id)
        return manager.task if manager is not None else None


@asynccontextmanager
async def volume_node_on(engine: PrivateEngine) -> AsyncIterator[VolumeNode]:
    """Run a node during the block, and remove its containers afterwards."""
    node = VolumeNode(engine)
    reconciling = asyncio.create_task(node.reconciler.run())
    try:
        async with node_on(engine, volume_guard=node.volume_guard) as node.tasks:
            yield node
            await node.tasks.worker.remove_everything()
    finally:
        reconciling.cancel()
        await asyncio.wait([reconciling])
        await node.storage.close()
        await node.backend.close()
