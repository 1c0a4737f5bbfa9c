"""Handles the files that an image has at the target of a named volume. An executor copies them only into an empty one.

By default, the node remembers the files of a service's first image in a record beside the volume's data. A file is
*hidden* if a later image has changed or added it, and the volume does not have this content. So data that only the
program has changed never counts.

With the label `pyswarm.volume.from-image=add`, the node adds the image's files before each start. If a task ends while
an older task with another image still runs, as in a revert, the node adds that image's files again.
"""

import asyncio
import hashlib
import json
import math
import tarfile
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import IO, NamedTuple
from weakref import WeakValueDictionary

from core.docker.tar_trees import reason_of
from core.files import replace_private_file
from core.logs import logger
from core.model import HiddenFiles, Mount, Task, VolumeOptions
from core.settings.volumes import FROM_IMAGE, FromImage, from_image
from worker.executor.containers import Container, Containers
from worker.task_errors import TaskError, TemporaryError
from worker.volumes import image_trees
from worker.volumes.engine import EngineUnavailable, VolumeEngine
from worker.volumes.image_trees import Destination, Fingerprints
from worker.volumes.interfaces import VolumeError

LARGEST_COMPARISON = 256 * 2**20
"""A folder with more bytes is not compared, because that would delay the task's start."""
_FAILURES = (TaskError, TemporaryError, VolumeError, OSError, tarfile.TarError)

Expand = Callable[[], Awaitable[Task]]
"""Returns a task with its templates expanded."""

log = logger("worker.volumes")


class _TooLarge(VolumeError):
    pass


@dataclass(frozen=True, slots=True)
class _Record:
    first: Fingerprints
    """The files of the first image."""
    image_id: str
    """The last image."""
    changed: Fingerprints
    """The files of the last image that differ from the first."""


class _Adder(NamedTuple):
    """A started task that adds its image's files at one mount."""

    task: Task
    container: Container
    image_id: str
    mount: Mount


class ImageFiles:
    """The tasks that the methods get have their templates expanded."""

    def __init__(self, containers: Containers, volumes: VolumeEngine) -> None:
        self._containers = containers
        self._volumes = volumes
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._adding: dict[str, Expand] = {}
        """By their ids, the tasks that add files and have not ended."""

    def register(self, task: Task, expand: Expand) -> None:
        """Remember a task that has not ended, for `after_end`. Its templates need not be expanded."""
        if _mounts(task, FromImage.ADD):
            self._adding[task.id] = expand

    async def compare(self, task: Task, container: Container) -> None:
        """Record which files the image has changed, for `hidden`. A failure is only logged."""
        for mount in _compared_mounts(task):
            try:
                async with self._lock(mount):
                    await self._compare(task, container, mount)
            except _FAILURES as error:
                log.warning("cannot compare a volume with an image", volume=mount.source, error=str(error))

    async def hidden(self, task: Task) -> tuple[HiddenFiles, ...]:
        """Return the hidden files of each volume. Call this when the task is ready, since it may copy them itself."""
        found = []
        for mount in _compared_mounts(task):
            try:
                paths = await self._hidden_paths(task, mount)
            except _FAILURES as error:
                log.warning("cannot compare a volume with an image", volume=mount.source, error=str(error))
                continue
            if paths:
                example = paths[0].encode(errors="replace").decode()
                found.append(HiddenFiles(mount.source, mount.target, len(paths), example))
        return tuple(found)

    async def add(self, task: Task, container: Container) -> None:
        """Add the image's files to the volumes with the label. Raises TaskError and TemporaryError."""
        for mount in _mounts(task, FromImage.ADD):
            failure = f"cannot add the image's files to volume {mount.source}"
            try:
                async with self._lock(mount):
                    await self._add(container, mount)
            except EngineUnavailable as error:
                raise TemporaryError(str(error)) from error
            except (OSError, tarfile.TarError) as error:
                raise TaskError(f"{failure}: {reason_of(error)}") from error
            except (VolumeError, TaskError) as error:
                raise TaskError(f"{failure}: {error}") from error

    async def after_end(self, task_id: str) -> None:
        """Bring back the files of older tasks that still run. A failure is only logged."""
        if (expand := self._adding.pop(task_id, None)) is None:
            return
        try:
            for ended in await self._adders(expand):
                async with self._lock(ended.mount):
                    await self._restore(ended)
        except _FAILURES as error:
            log.warning("cannot bring back an earlier image's files in a volume", task=task_id, error=str(error))

    async def _restore(self, ended: _Adder) -> None:
        running = [
            adder
            for expand in list(self._adding.values())
            for adder in await self._adders(expand)
            if adder.mount.source == ended.mount.source and adder.container.started and adder.container.may_run
        ]
        running.sort(key=lambda adder: adder.task.meta.created_at)
        if not running or running[0].task.meta.created_at > ended.task.meta.created_at:
            return  # these tasks have added their files later
        if any(adder.image_id == ended.image_id for adder in running):
            return
        for adder in running:
            await self._add(adder.container, adder.mount)

    async def _adders(self, expand: Expand) -> list[_Adder]:
        task = await expand()
        container = await self._containers.find(task.id)
        if container is None:
            return []
        image_id = await self._containers.image_id(container)
        return [_Adder(task, container, image_id, mount) for mount in _mounts(task, FromImage.ADD)]

    async def _add(self, container: Container, mount: Mount) -> None:
        destination = await self._destination(mount)
        if destination is None:
            raise VolumeError(f"the label {FROM_IMAGE}=add needs a local volume without driver options")
        if await asyncio.to_thread(destination.is_empty):
            return  # the executor fills it
        async with self._archive(container, mount, destination, math.inf) as file:
            await asyncio.to_thread(image_trees.add_files, file, destination)

    async def _compare(self, task: Task, container: Container, mount: Mount) -> None:
        destination = await self._destination(mount)
        if destination is None:
            return
        path = _record_path(task, mount, destination)
        record = await asyncio.to_thread(_read, path)
        image_id = await self._containers.image_id(container)
        if record is not None and record.image_id == image_id:
            return
        try:
            async with self._archive(container, mount, destination, LARGEST_COMPARISON) as file:
                files = await asyncio.to_thread(image_trees.fingerprints, file)
        except _TooLarge:
            files = {}
        if record is None:
            record = _Record(files, image_id, {})
        else:
            changed = {name: value for name, value in files.items() if record.first.get(name) != value}
            record = replace(record, image_id=image_id, changed=changed)
        await asyncio.to_thread(replace_private_file, path, json.dumps(asdict(record)).encode())

    async def _hidden_paths(self, task: Task, mount: Mount) -> list[str]:
        destination = await self._destination(mount)
        if destination is None:
            return []
        record = await asyncio.to_thread(_read, _record_path(task, mount, destination))
        if record is None:
            return []
        return await asyncio.to_thread(image_trees.differing, destination, record.changed)

    async def _destination(self, mount: Mount) -> Destination | None:
        """Return None if the volume's data is not in the executor's folder."""
        volume = await self._volumes.volume(mount.source)
        if volume is None or volume.options:
            return None
        data = (await self._volumes.folder()).path / mount.source / "_data"
        return Destination(data, (mount.volume or VolumeOptions()).subpath)

    @asynccontextmanager
    async def _archive(
        self, container: Container, mount: Mount, destination: Destination, limit: float
    ) -> AsyncIterator[IO[bytes]]:
        """Yield a file with an archive of the image's folder. Raises _TooLarge if it has more than `limit` bytes."""
        with tempfile.TemporaryFile(dir=destination.data.parent) as file:

            def write(data: bytes) -> None:
                if file.tell() > limit:
                    raise _TooLarge
                try:
                    file.write(data)
                except OSError as error:  # the engine's client would take it for a lost connection
                    raise VolumeError(reason_of(error)) from error

            await self._containers.pack_image_folder(container, mount.target, write)
            write(bytes(2 * tarfile.BLOCKSIZE))  # without the folder, this end mark is the whole archive
            yield file

    def _lock(self, mount: Mount) -> asyncio.Lock:
        return self._locks.setdefault(mount.source, asyncio.Lock())


def _mounts(task: Task, setting: FromImage) -> list[Mount]:
    return [mount for mount in task.spec.container.mounts if from_image(mount) is setting]


def _compared_mounts(task: Task) -> list[Mount]:
    """Return none for jobs, because each one-off job has a name of its own and would leave a record."""
    return _mounts(task, FromImage.WARN) if task.job_iteration is None else []


def _record_path(task: Task, mount: Mount, destination: Destination) -> Path:
    key = hashlib.sha256(f"{task.service_name} {mount.target} {destination.subpath}".encode()).hexdigest()
    return destination.data.with_name(f"pyswarm.image-files-{key[:16]}.json")


def _read(path: Path) -> _Record | None:
    """Return None if the record is missing or damaged."""
    try:
        return _Record(**json.loads(path.read_bytes()))
    except FileNotFoundError, ValueError, TypeError:
        return None
