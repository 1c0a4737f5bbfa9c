"""The job REMOVE: deletes a copy, or a volume with all its copies."""

import asyncio
from collections.abc import Callable, Sequence

from core.model import Task, VolumeJob, VolumeJobStatus
from worker.volumes.engine import VolumeContainer
from worker.volumes.interfaces import Report, VolumeError
from worker.volumes.rules import is_wanted
from worker.volumes.storage import LocalStorage

_CHECK_PERIOD = 0.5
"""In seconds."""


class Removal:
    """`find_task` returns the node's task with the given id, or None."""

    def __init__(self, storage: LocalStorage, find_task: Callable[[str], Task | None]) -> None:
        self._storage = storage
        self._find_task = find_task

    async def run(self, job: VolumeJob, report: Report) -> VolumeJobStatus:
        copy_ids = [job.copy_id]
        if not job.copy_id:
            copy_ids = [copy.id for copy in await self._storage.on_disk(lambda disk: disk.copies_of(job.name))]
            await self._remove_volume(job.name)
        for copy_id in copy_ids:
            await self._storage.delete_copy(job.name, copy_id)
        return VolumeJobStatus()

    async def _remove_volume(self, name: str) -> None:
        engine = self._storage.engine
        while True:
            async with self._storage.lock(name):
                containers = await engine.containers(name)
                self._check_unused(name, containers)
                if not any(container.is_running for container in containers):
                    for container in containers:
                        await engine.remove_container(container.id)
                    await engine.remove(name)
                    return
            await asyncio.sleep(_CHECK_PERIOD)  # the tasks of a removed service are still stopping

    def _check_unused(self, name: str, containers: Sequence[VolumeContainer]) -> None:
        for container in containers:
            if not container.task_id:
                raise VolumeError(f"the container {container.name} uses volume {name}; remove the container first")
            if is_wanted(self._find_task(container.task_id)):
                raise VolumeError(f"the task {container.name} uses volume {name}; remove its service first")
