"""Lets the node handle an unnamed volume that has a home like a volume of the engine.

The engine does not know its name, so no prune deletes it. While a task uses it, its data is in the container's own
volume: see `Disk.lend`.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from core.settings.unnamed_volumes import is_unnamed
from worker.volumes.disk import Disk
from worker.volumes.engine import EngineVolume, VolumeContainer, VolumeEngine, VolumesFolder


class EngineWithUnnamed:
    """Implements `VolumeEngine`. `on_disk` is `LocalStorage.on_disk`."""

    def __init__(self, engine: VolumeEngine, on_disk: Callable[[Callable[[Disk], Any]], Awaitable[Any]]) -> None:
        self._engine = engine
        self._on_disk = on_disk

    async def folder(self) -> VolumesFolder:
        return await self._engine.folder()

    def changes(self) -> AsyncIterator[None]:
        return self._engine.changes()

    async def volumes(self) -> Sequence[EngineVolume]:
        return [*await self._engine.volumes(), *map(EngineVolume, await self._on_disk(Disk.unnamed_homes))]

    async def volume(self, name: str) -> EngineVolume | None:
        if not is_unnamed(name):
            return await self._engine.volume(name)
        return EngineVolume(name) if name in await self._on_disk(Disk.unnamed_homes) else None

    async def create(self, name: str, labels: Mapping[str, str]) -> None:
        if is_unnamed(name):
            await self._on_disk(lambda disk: disk.create_unnamed(name))
        else:
            await self._engine.create(name, labels)

    async def remove(self, name: str) -> None:
        if is_unnamed(name):
            await self._on_disk(lambda disk: disk.remove_unnamed(name))
        else:
            await self._engine.remove(name)

    async def containers(self, name: str) -> Sequence[VolumeContainer]:
        if not is_unnamed(name):
            return await self._engine.containers(name)
        folder = await self._on_disk(lambda disk: disk.lent_to(name))
        return await self.containers_of_folder(folder) if folder is not None else ()

    async def containers_of_folder(self, data: Path) -> Sequence[VolumeContainer]:
        return await self._engine.containers_of_folder(data)

    async def remove_container(self, container_id: str) -> None:
        await self._engine.remove_container(container_id)
