"""Keeps a power cut from damaging the files that the engine copies from an image into an empty volume.

The engine copies them when it creates a container. It never fills a volume a second time, even if a part is missing.
"""

import asyncio
import json
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from core.files import make_private_folder, replace_private_file, sync_folder
from core.linux.boot import boot_id
from core.logs import logger
from core.model import MountType, Task, VolumeOptions
from core.settings.volumes import is_name
from worker.notices import record_repair
from worker.task_errors import TaskError, TemporaryError
from worker.volumes.engine import EngineUnavailable, VolumeEngine
from worker.volumes.interfaces import VolumeError
from worker.volumes.trees import sync_filesystem

log = logger("worker.volumes")


class FirstCopies:
    """The file `note` exists from before a copy until it is synced. It has the id of the boot, and the volumes."""

    def __init__(self, note: Path, engine: VolumeEngine) -> None:
        self._note = note
        self._engine = engine
        self._lock = asyncio.Lock()
        self._filling: list[str] = []

    @asynccontextmanager
    async def guarded(self, task: Task) -> AsyncIterator[None]:
        """Sync what the block copies into the task's empty volumes. Raises TaskError and TemporaryError."""
        try:
            if not await self._at_risk(task):
                yield
                return
            async with self._lock:
                self._filling = await self._at_risk(task)
                await asyncio.to_thread(
                    replace_private_file, self._note, json.dumps([boot_id(), self._filling]).encode()
                )
                try:
                    yield
                finally:
                    try:
                        await self._sync(self._filling)
                    finally:
                        self._filling = []
        except EngineUnavailable as error:
            raise TemporaryError(str(error)) from error
        except (VolumeError, OSError) as error:
            raise TaskError(f"cannot sync the image's files in a new volume: {error}") from error

    async def recover(self) -> None:
        """Sync the last daemon's copy, or undo it if the host has stopped meanwhile. Call it before any task starts."""
        if self._note.exists():
            try:
                boot, names = json.loads(self._note.read_bytes())
            except ValueError, TypeError:
                log.warning("damaged note deleted: a new volume may lack files of its image", path=str(self._note))
                boot, names = "", []
            try:
                for name in names if boot != boot_id() else ():
                    await self._undo(name, boot)
            finally:  # a later attempt would find the data of tasks
                await self._sync(names)

    async def _at_risk(self, task: Task) -> list[str]:
        """Return the volumes that the engine may fill for the task, or is filling for another."""
        names = []
        for mount in task.spec.container.mounts:
            name, options = mount.source, mount.volume or VolumeOptions()
            if mount.type is not MountType.VOLUME or not is_name(name) or options.no_copy or options.driver_options:
                continue
            if name in self._filling or not (await self._has_files(name) or await self._is_in_use(name)):
                names.append(name)
        return names

    async def _undo(self, name: str, boot: str) -> None:
        if not await self._has_files(name) or await self._is_in_use(name):
            return
        for container in await self._engine.containers(name):
            if container.task_id:  # only a new container fills the volume again
                await self._engine.remove_container(container.id)
        data = await self._data(name)
        aside = data.with_name(f"pyswarm.interrupted-{boot}")
        log.warning("a power cut has interrupted the first copy into a volume", volume=name, moved_to=str(aside))
        await asyncio.to_thread(_move_content, data, aside)
        record_repair(
            f"a power cut has interrupted the first copy of an image's files into volume {name}: the next task gets a "
            f"new copy, and you can delete the incomplete one in {aside}"
        )

    async def _sync(self, names: list[str]) -> None:
        try:
            if any([await self._has_files(name) for name in names]):
                await sync_filesystem((await self._engine.folder()).path)
        finally:
            self._note.unlink(missing_ok=True)
            await asyncio.to_thread(sync_folder, self._note.parent)

    async def _is_in_use(self, name: str) -> bool:
        return any(container.is_running for container in await self._engine.containers(name))

    async def _has_files(self, name: str) -> bool:
        with suppress(FileNotFoundError), os.scandir(await self._data(name)) as entries:
            return any(entries)
        return False

    async def _data(self, name: str) -> Path:
        return (await self._engine.folder()).path / name / "_data"


def _move_content(folder: Path, target: Path) -> None:
    make_private_folder(target)
    for entry in folder.iterdir():
        entry.rename(target / entry.name)
    sync_folder(folder)
