"""A `VolumeEngine` without an engine: each volume is a folder, and no container uses it."""

import asyncio
import os
import shutil
from collections.abc import AsyncIterator, Mapping
from pathlib import Path

from worker.volumes.engine import EngineVolume, VolumeContainer, VolumesFolder


class FolderVolumes:
    def __init__(self, path: Path) -> None:
        self._path = path
        path.mkdir(parents=True, exist_ok=True)

    async def folder(self) -> VolumesFolder:
        return VolumesFolder(self._path, (os.getuid(), os.getgid()))

    async def volumes(self) -> list[EngineVolume]:
        return [EngineVolume(data.parent.name) for data in self._path.glob("*/_data")]

    async def volume(self, name: str) -> EngineVolume | None:
        return EngineVolume(name) if (self._path / name / "_data").exists() else None

    async def changes(self) -> AsyncIterator[None]:
        yield
        await asyncio.Event().wait()

    async def create(self, name: str, labels: Mapping[str, str]) -> None:
        (self._path / name / "_data").mkdir(parents=True, exist_ok=True)

    async def remove(self, name: str) -> None:
        shutil.rmtree(self._path / name, ignore_errors=True)

    async def containers(self, name: str) -> list[VolumeContainer]:
        return []
