"""The Docker Engine's volumes. Implements `worker.volumes.engine.VolumeEngine`."""

import asyncio
import os
import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from datetime import datetime
from http import HTTPStatus
from pathlib import Path
from typing import Any

from core.clock import SECOND
from core.settings.paths import bound_path
from core.settings.volumes import is_name, options_digest
from worker.engine.calls import Engine, EngineError, Object, container_root, ignoring
from worker.executor.containers import UnnamedFolders
from worker.executor.docker.sidecars import subpath_volumes, unnamed_volumes
from worker.executor.docker.table import OVERLAP, task_of
from worker.executor.pulls import ignore_error
from worker.executor.sharing import normal_target
from worker.volumes.engine import (
    VOLUME_LABEL,
    EngineVolume,
    VolumeContainer,
    VolumesFolder,
    volume_errors,
)

_ANONYMOUS = re.compile(r"[0-9a-f]{64}")
_RUNNING = ("running", "paused", "restarting")
_LIST_SECONDS = 10.0
_RETRY_SECONDS = 0.2
_CONFLICT_SECONDS = 120.0
"""How long a removal waits for a container that another call is removing."""


class DockerVolumes:
    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._folder: VolumesFolder | None = None
        self._listed: Sequence[Object] = ()
        self._listing: asyncio.Task[Sequence[Object]] | None = None

    async def folder(self) -> VolumesFolder:
        if self._folder is None:
            with volume_errors("cannot find the engine's volumes"):
                info = await self._engine.info()
            self._folder = VolumesFolder(Path(info["DockerRootDir"], "volumes"), container_root(info))
        return self._folder

    async def volumes(self) -> Sequence[EngineVolume]:
        with volume_errors("cannot list the engine's volumes"):
            self._listed = await self._list()
        return [_volume(entry) for entry in self._listed if not _ANONYMOUS.fullmatch(entry["Name"])]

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
                    if not event or not _ANONYMOUS.fullmatch(event["Actor"]["ID"]):
                        yield

    async def create(self, name: str, labels: Mapping[str, str]) -> None:
        with volume_errors(f"cannot create volume {name}"):
            await self._engine.create_volume(name, labels)

    async def remove(self, name: str) -> None:
        async def is_unused() -> bool:
            # The engine releases a container's volumes only after the container has left its list.
            return not await self._engine.containers_of_volume(name)

        with volume_errors(f"cannot remove volume {name}"), ignoring(HTTPStatus.NOT_FOUND):
            await _retry_conflicts(lambda: self._engine.remove_volume(name), is_unused)

    async def containers(self, name: str) -> Sequence[VolumeContainer]:
        with volume_errors(f"cannot list the containers of volume {name}"):
            whole = await self._engine.containers_of_volume(name)
            labelled = await self._engine.containers_with_label(VOLUME_LABEL + name)
        parts = (entry for entry in labelled if name in subpath_volumes(entry["Labels"]))
        return list({entry["Id"]: _container(entry) for entry in (*whole, *parts)}.values())

    async def containers_of_folder(self, data: Path) -> Sequence[VolumeContainer]:
        return await self.containers(data.parent.name)

    async def remove_container(self, container_id: str) -> None:
        async def is_stopped() -> bool:
            # The only conflict of a stopped container is another removal, such as the clean-up of its task.
            return not (await self._engine.inspect(container_id))["State"]["Running"]

        with volume_errors("cannot remove a stopped container"), ignoring(HTTPStatus.NOT_FOUND):
            labels = (await self._engine.inspect(container_id))["Config"]["Labels"]
            await _retry_conflicts(lambda: self._engine.remove(container_id, force=False), is_stopped)
            await remove_unused(self._engine, unnamed_volumes(labels))

    async def _list(self) -> Sequence[Object]:
        """Return the engine's list. That of version 20.10 hangs with the file server of any mounted volume."""
        folder = await self.folder()
        shares = folder.mounted_shares()
        if not shares:
            return await self._engine.volumes()
        if self._listing is None or self._listing.done():  # each call that hangs takes a thread of the engine
            listing = self._listing = asyncio.create_task(self._engine.volumes())
            listing.add_done_callback(ignore_error)
            await asyncio.wait([listing], timeout=_LIST_SECONDS)
            if listing.done():
                return listing.result()
        return await self._list_without_reading(shares, folder)

    async def _list_without_reading(self, shares: Collection[str], folder: VolumesFolder) -> Sequence[Object]:
        """Inspect the other volumes one by one, and take the shares from the last list."""
        names = {*os.listdir(folder.path), *(entry["Name"] for entry in self._listed)}
        found = [entry for entry in self._listed if entry["Name"] in shares]
        for name in sorted(names.difference(shares)):
            if is_name(name) and not _ANONYMOUS.fullmatch(name):
                with ignoring(HTTPStatus.NOT_FOUND):
                    found.append(await self._engine.volume(name))
        return found


async def _retry_conflicts(call: Callable[[], Awaitable[None]], is_temporary: Callable[[], Awaitable[bool]]) -> None:
    """Repeat the call while the engine reports a conflict that `is_temporary`. Raises EngineError."""
    clock = asyncio.get_running_loop().time
    deadline = clock() + _CONFLICT_SECONDS
    while True:
        try:
            await call()
            return
        except EngineError as error:
            if error.status != HTTPStatus.CONFLICT or clock() > deadline or not await is_temporary():
                raise
        await asyncio.sleep(_RETRY_SECONDS)


async def remove_unused(engine: Engine, unnamed: Iterable[str]) -> None:
    """Remove those of the unnamed volumes that no container uses. A label lists them, so check the names."""
    for name in filter(_ANONYMOUS.fullmatch, unnamed):
        with ignoring(HTTPStatus.NOT_FOUND), ignoring(HTTPStatus.CONFLICT):
            await engine.remove_volume(name)


def unnamed_folders(container: Mapping[str, Any]) -> UnnamedFolders:
    """Return the folders of the local volumes that the engine has created for the inspected container."""
    requests = {normal_target(mount["Target"]): mount for mount in container["HostConfig"].get("Mounts") or ()}
    folders = {}
    for mount in container["Mounts"]:
        target = normal_target(mount["Destination"])
        request = requests.get(target, {})
        driver = request.get("VolumeOptions", {}).get("DriverConfig") or {}
        if mount.get("Driver") == "local" and not request.get("Source") and not driver.get("Options"):
            folders[target] = Path(mount["Source"])
    return UnnamedFolders(
        folders, container["Image"], _nanoseconds(container["Created"]), _filled_at(container["State"])
    )


def _filled_at(state: Mapping[str, Any]) -> int:
    """Return `UnnamedFolders.filled_at`. The engine fills volumes at the creation, and may set `StartedAt` late."""
    return time.time_ns() if state["Status"] == "created" else _nanoseconds(state["StartedAt"])


def _nanoseconds(text: str) -> int:
    return int(datetime.fromisoformat(text).timestamp() * SECOND)


def _volume(entry: Mapping[str, Any]) -> EngineVolume:
    driver, options = entry["Driver"], entry.get("Options") or {}
    return EngineVolume(entry["Name"], options_digest(driver, options), driver == "local", bound_path(options))


def _container(entry: Mapping[str, Any]) -> VolumeContainer:
    name = next(iter(entry["Names"] or ()), entry["Id"]).removeprefix("/")
    return VolumeContainer(entry["Id"], name, task_of(entry), entry["State"] in _RUNNING)
