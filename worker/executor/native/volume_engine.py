"""The named volumes of a node without an engine. Implements `worker.volumes.engine.VolumeEngine`."""

import asyncio
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from core.files import make_private_folder
from core.model import MountType
from core.settings.paths import bound_path
from core.settings.volumes import options_digest
from worker.executor.native.container import NativeContainer
from worker.executor.native.containers import NativeContainers
from worker.executor.native.records import Status
from worker.executor.native.volumes.folders import Volume, VolumeFolders
from worker.task_errors import TemporaryError
from worker.volumes import trees
from worker.volumes.engine import EngineUnavailable, EngineVolume, VolumeContainer, VolumesFolder
from worker.volumes.interfaces import VolumeError


class NativeVolumes:
    def __init__(self, folders: VolumeFolders, containers: NativeContainers) -> None:
        self.folders = folders
        self._containers = containers
        self._leftovers = folders.leftovers()

    async def folder(self) -> VolumesFolder:
        with _volume_errors("cannot create the folder of volumes"):
            if not self.folders.path.is_dir():
                make_private_folder(self.folders.path)
        return VolumesFolder(self.folders.path, mounts=self.folders.mounts)

    async def volumes(self) -> Sequence[EngineVolume]:
        with _volume_errors("cannot list the volumes"):
            return [_engine_volume(volume) for volume in await asyncio.to_thread(self.folders.all)]

    async def volume(self, name: str) -> EngineVolume | None:
        with _volume_errors(f"cannot inspect volume {name}"):
            found = await asyncio.to_thread(self.folders.get, name)
        return None if found is None else _engine_volume(found)

    async def changes(self) -> AsyncIterator[None]:
        """Also delete the folders that a killed daemon has left."""
        changed = asyncio.Event()
        self.folders.listeners.add(changed.set)
        try:
            yield
            while self._leftovers:
                await trees.delete(self._leftovers.pop())
            while await changed.wait():
                changed.clear()
                yield
        finally:
            self.folders.listeners.discard(changed.set)

    async def create(self, name: str, labels: Mapping[str, str]) -> None:
        with _volume_errors(f"cannot create volume {name}"):
            await self.folders.provide(name, labels, {})

    async def remove(self, name: str) -> None:
        def check_unused() -> None:
            if users := self._users(name):
                raise VolumeError(f"it is in use by {users[0].name}")

        await self._containers.ready()
        with _volume_errors(f"cannot remove volume {name}"):
            await self.folders.remove(name, check_unused)

    async def containers(self, name: str) -> Sequence[VolumeContainer]:
        await self._containers.ready()
        return list(map(_volume_container, self._users(name)))

    async def containers_of_folder(self, data: Path) -> Sequence[VolumeContainer]:
        await self._containers.ready()
        owners = {item.task.id for item in self._containers.all() if data.is_relative_to(item.folder.path)}
        users = (item for item in self._containers.all() if _group_of(item) in owners or item.task.id in owners)
        return list(map(_volume_container, users))

    async def remove_container(self, container_id: str) -> None:
        await self._containers.ready()
        with _volume_errors("cannot remove a stopped container"):
            if (container := self._containers.get(container_id)) is not None:
                if _may_write(container):
                    raise VolumeError(f"{container.name} runs")
                await self._containers.remove(container.task.id)

    def _users(self, name: str) -> list[NativeContainer]:
        return [
            container
            for container in self._containers.all()
            if any(each.type == MountType.VOLUME and each.source == name for each in container.mounts)
        ]


def _volume_container(container: NativeContainer) -> VolumeContainer:
    return VolumeContainer(container.id, container.name, container.task.id, _may_write(container))


def _group_of(container: NativeContainer) -> str:
    """Return the id of a sidecar's main task, whose volumes it may share; else an empty string."""
    return container.task.main.id if container.task.main is not None else ""


def _may_write(container: NativeContainer) -> bool:
    """Return whether the container may have processes. They can outlive a killed monitor until the clean-up."""
    return container.state.status is not Status.CREATED and not container.ended.done()


def _engine_volume(volume: Volume) -> EngineVolume:
    return EngineVolume(volume.name, options_digest("local", volume.options), bound_path=bound_path(volume.options))


@contextmanager
def _volume_errors(failure: str) -> Iterator[None]:
    try:
        yield
    except TemporaryError as error:
        raise EngineUnavailable(str(error)) from error
    except OSError as error:
        raise VolumeError(f"{failure}: {error.strerror}") from error
    except VolumeError as error:
        raise VolumeError(f"{failure}: {error}") from error
