"""The Docker Engine's volumes. Implements `worker.volumes.engine.VolumeEngine`."""

import re
import time
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from core.images import engine_name
from core.model import VolumeImage
from core.volumes import options_digest
from worker.engine.calls import Engine, EngineError, container_root
from worker.executor.docker.containers import OVERLAP, task_of
from worker.images import Puller
from worker.task_errors import TaskError, TemporaryError
from worker.volumes.engine import VOLUME_LABEL, EngineUnavailable, EngineVolume, VolumeContainer, VolumesFolder
from worker.volumes.interfaces import VolumeError

_ANONYMOUS = re.compile(r"[0-9a-f]{64}")
_RUNNING = ("running", "paused", "restarting")
_NOT_FOUND = 404


class DockerVolumes:
    """Create this on the event loop."""

    def __init__(self, url: str, puller: Puller | None = None) -> None:
        self._engine = Engine(url)
        self._puller = puller or self._engine
        self._folder: VolumesFolder | None = None

    async def close(self) -> None:
        await self._engine.close()

    async def folder(self) -> VolumesFolder:
        if self._folder is None:
            with _volume_errors("cannot find the engine's volumes"):
                info = await self._engine.info()
            self._folder = VolumesFolder(Path(info["DockerRootDir"], "volumes"), container_root(info))
        return self._folder

    async def volumes(self) -> Sequence[EngineVolume]:
        with _volume_errors("cannot list the engine's volumes"):
            listed = await self._engine.volumes()
        return [_volume(entry) for entry in listed if not _ANONYMOUS.fullmatch(entry["Name"])]

    async def volume(self, name: str) -> EngineVolume | None:
        with _volume_errors(f"cannot inspect volume {name}"), _unless_missing():
            return _volume(await self._engine.volume(name))
        return None

    async def changes(self) -> AsyncIterator[None]:
        with _volume_errors("cannot follow the engine's events"):
            async with self._engine.volume_events(since=int(time.time()) - OVERLAP) as events:
                self._folder = None  # the engine may have been restarted with another folder
                yield
                async for event in events:
                    if not _ANONYMOUS.fullmatch(event["Actor"]["ID"]):
                        yield

    async def create(self, name: str, labels: Mapping[str, str]) -> None:
        with _volume_errors(f"cannot create volume {name}"):
            await self._engine.create_volume(name, labels)

    async def remove(self, name: str) -> None:
        with _volume_errors(f"cannot remove volume {name}"), _unless_missing():
            await self._engine.remove_volume(name)

    async def containers(self, name: str) -> Sequence[VolumeContainer]:
        with _volume_errors(f"cannot list the containers of volume {name}"):
            whole = await self._engine.containers_of_volume(name)
            parts = await self._engine.containers_with_label(VOLUME_LABEL + name)
        return list({entry["Id"]: _container(entry) for entry in (*whole, *parts)}.values())

    async def remove_container(self, container_id: str) -> None:
        with _volume_errors("cannot remove a stopped container"), _unless_missing():
            await self._engine.remove(container_id, force=False)

    async def pull(self, image: VolumeImage) -> None:
        with _volume_errors(f"image {image.image} is not on this node and cannot be pulled"):
            with _unless_missing():
                await self._engine.inspect_image(engine_name(image.image))
                return
            await self._puller.pull(image.image, image.registry_auth)


def _volume(entry: Mapping[str, Any]) -> EngineVolume:
    driver = entry["Driver"]
    return EngineVolume(entry["Name"], options_digest(driver, entry.get("Options") or {}), driver == "local")


def _container(entry: Mapping[str, Any]) -> VolumeContainer:
    name = next(iter(entry["Names"] or ()), entry["Id"]).removeprefix("/")
    return VolumeContainer(entry["Id"], name, task_of(entry), entry["State"] in _RUNNING)


@contextmanager
def _volume_errors(failure: str) -> Iterator[None]:
    try:
        yield
    except TemporaryError as error:
        raise EngineUnavailable(str(error)) from error
    except TaskError as error:
        raise VolumeError(f"{failure}: {error}") from error


@contextmanager
def _unless_missing() -> Iterator[None]:
    try:
        yield
    except EngineError as error:
        if error.status != _NOT_FOUND:
            raise
