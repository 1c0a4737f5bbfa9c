"""The Docker Engine's volumes. Implements `worker.volumes.engine.VolumeEngine`."""

import re
import time
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from http import HTTPStatus
from pathlib import Path
from typing import Any

from core.settings.volumes import options_digest
from worker.engine.calls import Engine, container_root, ignoring
from worker.executor.docker.sidecars import subpath_volumes, unnamed_volumes
from worker.executor.docker.table import OVERLAP, task_of
from worker.volumes.engine import (
    VOLUME_LABEL,
    EngineVolume,
    VolumeContainer,
    VolumesFolder,
    volume_errors,
)

_ANONYMOUS = re.compile(r"[0-9a-f]{64}")
_RUNNING = ("running", "paused", "restarting")


class DockerVolumes:
    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._folder: VolumesFolder | None = None

    async def folder(self) -> VolumesFolder:
        if self._folder is None:
            with volume_errors("cannot find the engine's volumes"):
                info = await self._engine.info()
            self._folder = VolumesFolder(Path(info["DockerRootDir"], "volumes"), container_root(info))
        return self._folder

    async def volumes(self) -> Sequence[EngineVolume]:
        with volume_errors("cannot list the engine's volumes"):
            listed = await self._engine.volumes()
        return [_volume(entry) for entry in listed if not _ANONYMOUS.fullmatch(entry["Name"])]

    async def volume(self, name: str) -> EngineVolume | None:
        with volume_errors(f"cannot inspect volume {name}"), ignoring(HTTPStatus.NOT_FOUND):
            return _volume(await self._engine.volume(name))
        return None

    async def changes(self) -> AsyncIterator[None]:
        with volume_errors("cannot follow the engine's events"):
            async with self._engine.volume_events(since=int(time.time()) - OVERLAP) as events:
                self._folder = None  # the engine may have been restarted with another folder
                yield
                async for event in events:
                    if not _ANONYMOUS.fullmatch(event["Actor"]["ID"]):
                        yield

    async def create(self, name: str, labels: Mapping[str, str]) -> None:
        with volume_errors(f"cannot create volume {name}"):
            await self._engine.create_volume(name, labels)

    async def remove(self, name: str) -> None:
        with volume_errors(f"cannot remove volume {name}"), ignoring(HTTPStatus.NOT_FOUND):
            await self._engine.remove_volume(name)

    async def containers(self, name: str) -> Sequence[VolumeContainer]:
        with volume_errors(f"cannot list the containers of volume {name}"):
            whole = await self._engine.containers_of_volume(name)
            labelled = await self._engine.containers_with_label(VOLUME_LABEL + name)
        parts = (entry for entry in labelled if name in subpath_volumes(entry["Labels"]))
        return list({entry["Id"]: _container(entry) for entry in (*whole, *parts)}.values())

    async def remove_container(self, container_id: str) -> None:
        with volume_errors("cannot remove a stopped container"), ignoring(HTTPStatus.NOT_FOUND):
            labels = (await self._engine.inspect(container_id))["Config"]["Labels"]
            await self._engine.remove(container_id, force=False)
            await remove_unused(self._engine, unnamed_volumes(labels))


async def remove_unused(engine: Engine, unnamed: Iterable[str]) -> None:
    """Remove those of the unnamed volumes that no container uses. A label lists them, so check the names."""
    for name in filter(_ANONYMOUS.fullmatch, unnamed):
        with ignoring(HTTPStatus.NOT_FOUND), ignoring(HTTPStatus.CONFLICT):
            await engine.remove_volume(name)


def _volume(entry: Mapping[str, Any]) -> EngineVolume:
    driver = entry["Driver"]
    return EngineVolume(entry["Name"], options_digest(driver, entry.get("Options") or {}), driver == "local")


def _container(entry: Mapping[str, Any]) -> VolumeContainer:
    name = next(iter(entry["Names"] or ()), entry["Id"]).removeprefix("/")
    return VolumeContainer(entry["Id"], name, task_of(entry), entry["State"] in _RUNNING)
