"""A node that runs the jobs BACKUP and RESTORE on a real engine."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

from core.ids import new_id
from core.model import VolumeHome, VolumeJob, VolumeJobKind, VolumeJobStatus
from core.model.volumes import INCOMING, LATEST
from tests.e2e.volumes.volume_node import VolumeNode, task_on, volume_node_on
from tests.support.servers.engine import PrivateEngine
from tests.support.servers.engine_node import docker_backend
from tests.support.servers.repositories import CREDENTIALS, new_repository
from tests.support.waiting import eventually
from worker.volumes.backups import Backups
from worker.volumes.mirror import Mirrors

COUNT = "cd /data; n=0; while :; do n=$((n+1)); echo $n >> first; echo $n >> second; usleep 2000; done"


class BackupNode:
    """A node with one volume, whose task appends each number to two files."""

    def __init__(self, engine: PrivateEngine, node: VolumeNode, folder: Path) -> None:
        self.engine, self.node = engine, node
        self.order = VolumeHome(new_id(), f"data-{new_id()}", 1, is_home=True, keeps_mirror=True)
        self.data = node.data(self.order.name)
        self.task = task_on(self.order, "sh", "-c", COUNT)
        self.backend = docker_backend(engine.url, pause_records=folder / "paused")
        self.pausing = self.backend.pauses
        self.mirrors = Mirrors(node.storage, self.pausing)
        self.backups = Backups(node.storage, self.pausing, self.mirrors, None, folder / "cache")
        self.reports: list[VolumeJobStatus] = []
        self.job = VolumeJob(
            volume_id=self.order.volume_id,
            name=self.order.name,
            kind=VolumeJobKind.BACKUP,
            generation=1,
            repository=new_repository(folder / "repository"),
            credentials=CREDENTIALS,
            tag="tag",
        )

    async def start(self) -> None:
        await self.node.order(self.order)
        self.container = (await self.node.tasks.run(self.task)).container.container_id
        await eventually("the task writes", (self.data / "second").exists)

    async def back_up(self, labels: dict[str, str] | None = None) -> VolumeJobStatus:
        return await self.backups.back_up(replace(self.job, labels=labels or {}), self.reports.append)

    async def restore(self, snapshot: str = LATEST, job_id: str = "") -> tuple[Path, VolumeJobStatus]:
        """Restore the volume under another name. Return the folder with the files, and the result."""
        job = replace(self.job, id=job_id or new_id(), name="trial", snapshot=snapshot, of_volume=self.order.name)
        job = replace(job, kind=VolumeJobKind.RESTORE)
        result = await self.backups.restore(job, self.reports.append)
        return await self.node.storage.complete_folder("trial", INCOMING) / "data", result

    def status(self) -> str:
        return self.engine.request("GET", f"/containers/{self.container}/json")["State"]["Status"]


@asynccontextmanager
async def backup_node_on(engine: PrivateEngine, folder: Path) -> AsyncIterator[BackupNode]:
    async with volume_node_on(engine) as node:
        found = BackupNode(engine, node, folder)
        await found.start()
        try:
            yield found
        finally:
            await found.backend.close()


def is_of_one_moment(folder: Path) -> bool:
    """Return whether the task's two files differ by at most the one number that was being written."""
    first, second = (len((folder / name).read_text().split()) for name in ("first", "second"))
    return second > 0 and first - second in (0, 1)
