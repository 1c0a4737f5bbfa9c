"""Passes the data of unnamed volumes from a task to the next one of its slot, under the policy `safe`.

The node reports each volume with written files, and the leader gives it a home if it has data. Each task of the slot
then borrows that volume. One without a home, such as a cache, becomes a set-aside copy when its task ends. The slot's
next task on this node gets the newest copy, unless another image brings files of its own for this path.
All steps only rename a folder.
"""

import asyncio
import io
import secrets
import tarfile
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

from core.clock import SECOND
from core.files import replace_private_file
from core.known_software import SNAPSHOT_FILES, is_data_directory, is_scratch_folder, is_store
from core.logs import logger
from core.model import Mount, MountType, Task, TaskState, UnnamedVolume
from core.settings.service import settings_of
from core.settings.stops import StopReason
from core.settings.unnamed_volumes import has_data, is_unnamed, name_of
from worker.executor.containers import Container, ContainerGone, Containers, UnnamedFolders
from worker.executor.machine import is_final
from worker.executor.pulls import ignore_error
from worker.executor.sharing import normal_target
from worker.task_errors import TaskError, TemporaryError
from worker.volumes.disk import Disk
from worker.volumes.interfaces import VolumeError
from worker.volumes.rules import Copy
from worker.volumes.storage import LocalStorage
from worker.volumes.written_files import Since, has_files

KEEP_TIME = 7 * 24 * 3600 * SECOND
_PASSED_ON = ".passed-on"
"""The suffix of a file beside a volume's data folder, if the data is from an earlier task."""
_SHORTEST_PAUSE, _LONGEST_PAUSE = 2.0, 60.0
_PAUSE_FACTOR = 50
"""Within these limits (s), the pause after a search for written files is this multiple of its duration."""
_NEVER_EXPIRING = (StopReason.SERVICE_STOPPED, StopReason.NODE_DOWN)
_WAITS = "waits for the stop of its predecessor, which has its unnamed volumes"
_LARGEST_EMPTY_ARCHIVE = 1 << 20
_ERRORS = (VolumeError, TaskError, OSError)

log = logger("worker.volumes")


class _HasFiles(Exception):
    pass


class UnnamedVolumes:
    """The methods raise TemporaryError, so that no task starts without its data and no container is removed with it."""

    def __init__(self, containers: Containers, storage: LocalStorage) -> None:
        self._containers = containers
        self._storage = storage
        self._tasks: dict[str, Task] = {}
        """The tasks whose volumes have not been set aside."""
        self._found: dict[str, UnnamedFolders] = {}
        self._image_files: dict[tuple[str, str], asyncio.Task[bool]] = {}

    def register(self, task: Task) -> None:
        has_home = any(is_unnamed(claim.name) for claim in task.volumes)
        if has_home or (settings_of(task.spec).has_safe_defaults and task.job_iteration is None):
            self._tasks[task.id] = task

    def update(self, task: Task) -> None:
        """Take note of a registered task's stop reason."""
        if task.id in self._tasks:
            self._tasks[task.id] = task

    async def before_start(self, task: Task, container: Container) -> None:
        """Give the new container the data of the slot's last task, unless that task still runs."""
        folders = await self.folders_of(task, container)
        if not folders:
            return
        overlaps = False
        for other in [other for other in self._tasks.values() if _is_same_slot(other, task) and other.id != task.id]:
            earlier = await self._containers.find(other.id)
            has_started = earlier.started if earlier is not None else other.id in self._found
            if not has_started:
                continue
            if earlier is not None and not earlier.ended.done():
                if other.stop_reason == StopReason.NODE_DOWN:  # a returning node gets the stop and the start together
                    raise TemporaryError(_WAITS)
                overlaps = True
                continue
            await self.after_end(other, earlier)
        claimed = {claim.name for claim in task.volumes}
        with _retried():
            for target, folder in folders.items():
                name = name_of(_described(task, target))
                if any(user.is_running for user in await self._storage.engine.containers(name)):
                    if name in claimed:
                        raise TemporaryError(_WAITS)
                elif not overlaps or name in claimed:
                    copy = None if _was_passed_on(folder) else await self._copy_for(task, container, target)
                    await self._storage.change(partial(_give, name, folder, copy))

    @contextmanager
    def watched(self, task: Task, container: Container) -> Iterator[None]:
        """During the block, report each volume of the running container once it has data."""
        watching = asyncio.create_task(self._watch(task, container))
        try:
            yield
        finally:
            watching.cancel()

    async def after_end(self, task: Task, container: Container | None, was_stopped: bool = False) -> None:
        """Take back the volumes that the task has borrowed, and set its other written volumes aside.

        `container` is None if it does not exist. A copy expires only if the task `was_stopped` for a change. After a
        crash, a shutdown or `pyswarm stop`, the next task may come much later.
        """
        async with self._storage.lock(f"unnamed volumes of {task.id}"):
            with _retried():
                for target, folder in (await self.folders_of(task, container)).items():
                    volume = await self._with_data(task, container, target, folder)
                    await self._storage.change(partial(self._release, task, target, folder, volume, was_stopped))
            self._tasks.pop(task.id, None)
            self._found.pop(task.id, None)

    def _release(
        self, task: Task, target: str, folder: Path, volume: UnnamedVolume | None, was_stopped: bool, disk: Disk
    ) -> None:
        name = name_of(_described(task, target))
        if disk.lent_to(name) != folder:
            _set_aside(task, folder, volume, was_stopped, disk)
        elif self._storage.is_held(name):
            raise VolumeError(f"{name} is being copied")
        else:
            disk.take_back(name)

    async def _watch(self, task: Task, container: Container) -> None:
        last_error = ""
        while True:
            begin = time.monotonic()
            try:
                if await self._report(task, container):
                    return
            except (TemporaryError, *_ERRORS) as error:
                if str(error) != last_error:
                    log.warning("cannot search an unnamed volume for data", task=task.id, error=str(error))
                last_error = str(error)
            pause = _PAUSE_FACTOR * (time.monotonic() - begin)
            await asyncio.sleep(min(max(pause, _SHORTEST_PAUSE), _LONGEST_PAUSE))

    async def _report(self, task: Task, container: Container) -> bool:
        """Report the volumes with data, and return whether their descriptions are final."""
        are_final = True
        for target, folder in (await self.folders_of(task, container)).items():
            volume = await self._with_data(task, container, target, folder)
            if volume is None and _may_save_at_stop(task):
                volume = _described(task, target)
            if volume is not None and volume != (await self._storage.on_disk(Disk.unnamed)).get(folder):
                await self._storage.change(partial(Disk.note_unnamed, data=folder, volume=volume))
            are_final &= volume is not None and volume.is_written and not volume.is_snapshot
        return are_final

    async def folders_of(self, task: Task, container: Container | None) -> Mapping[str, Path]:
        is_known = task.id in self._found and self._found[task.id].filled_at > 0
        if task.id in self._tasks and not is_known and container is not None:
            self._found[task.id] = await self._containers.unnamed_folders(container)
        folders = self._found[task.id].by_target if task.id in self._found else {}
        return {target: folder for target, folder in folders.items() if not is_scratch_folder(target)}

    async def _with_data(
        self, task: Task, container: Container | None, target: str, folder: Path
    ) -> UnnamedVolume | None:
        """Describe the volume if a task has written files to it."""
        found = self._found.get(task.id)
        if found is None or not await asyncio.to_thread(has_files, folder):
            return None
        try:
            has_image_files = await self._has_image_files(container, found.image_id, target)
        except TaskError as error:  # a user has removed the container or its image
            log.warning("cannot read a folder of an image", folder=target, error=str(error))
            has_image_files = True
        if _was_passed_on(folder) or not has_image_files:
            since = None
        else:
            since = Since(found.created_at, found.filled_at or time.time_ns())
        if not await asyncio.to_thread(has_files, folder, since):
            return None
        is_snapshot = _is_store(task) and not await asyncio.to_thread(has_files, folder, since, SNAPSHOT_FILES)
        volume = replace(_described(task, target), image_id=found.image_id, has_image_files=has_image_files)
        return replace(volume, is_written=True, is_snapshot=is_snapshot)

    async def _copy_for(self, task: Task, container: Container, target: str) -> Copy | None:
        name = name_of(_described(task, target))
        copies = await self._storage.on_disk(Disk.copies)  # versions up to 0.7.0 gave them other names
        for copy in sorted(copies, key=lambda copy: copy.at, reverse=True):
            volume = copy.unnamed
            if volume is None or volume.service_id != task.service_id or name_of(volume) != name:
                continue
            image_id = self._found[task.id].image_id
            if volume.image_id == image_id or not await self._has_image_files(container, image_id, target):
                return copy
        return None

    async def _has_image_files(self, container: Container | None, image_id: str, target: str) -> bool:
        """Read each folder of an image once, and to its end even if the caller is cancelled. Raises TaskError."""
        key = image_id, target
        reading = self._image_files.get(key)
        if reading is None or (reading.done() and reading.exception()):
            if container is None:
                raise ContainerGone
            reading = self._image_files[key] = asyncio.create_task(self._read_image(container, target))
            reading.add_done_callback(ignore_error)
        return await asyncio.shield(reading)

    async def _read_image(self, container: Container, target: str) -> bool:
        """Return whether the image has a file with content in the folder. Empty ones are only placeholders."""
        archive = io.BytesIO()

        def write(data: bytes) -> None:
            archive.write(data)
            if archive.tell() > _LARGEST_EMPTY_ARCHIVE:
                raise _HasFiles

        try:
            await self._containers.pack_image_folder(container, target, write)
        except _HasFiles:
            return True
        archive.write(bytes(2 * tarfile.BLOCKSIZE))  # without the folder, this end mark is the whole archive
        archive.seek(0)
        with tarfile.open(fileobj=archive) as members:
            return any(member.size for member in members)


def _give(name: str, folder: Path, copy: Copy | None, disk: Disk) -> None:
    """Put the volume `name` into the folder if it has a home here, and else the copy."""
    if disk.content(name).exists:
        disk.lend(name, folder)
    elif copy is not None:
        folder.parent.mkdir(parents=True, exist_ok=True)
        inode = disk.copy_data(copy.name, copy.id).stat().st_ino
        replace_private_file(folder.with_suffix(_PASSED_ON), str(inode).encode())
        disk.give_to(folder, copy)
        disk.note_unnamed(folder, copy.unnamed)


def _set_aside(task: Task, folder: Path, volume: UnnamedVolume | None, was_stopped: bool, disk: Disk) -> None:
    if volume is not None and has_files(folder):  # a move may have taken them meanwhile
        now = time.time_ns()
        at = task.status.timestamp if is_final(task.status.state) else now  # an earlier daemon has seen its end
        was_stopped |= task.status.state is TaskState.SHUTDOWN
        may_expire = task.stop_reason not in _NEVER_EXPIRING and not (has_data(volume) and _is_store(task))
        expires_at = now + KEEP_TIME if was_stopped and may_expire else 0
        copy = Copy(name_of(volume), secrets.token_hex(6), at=at, expires_at=expires_at, unnamed=volume)
        disk.take_from(folder, copy)
    disk.note_unnamed(folder, None)


def _was_passed_on(folder: Path) -> bool:
    """Return whether the folder has an earlier task's data. The inode tells whether the rename has happened."""
    try:
        return folder.with_suffix(_PASSED_ON).read_text() == str(folder.stat().st_ino)
    except FileNotFoundError:
        return False


def _may_save_at_stop(task: Task) -> bool:
    """Return whether the task is a database or queue that has no other place for its data."""
    return _is_store(task) and not any(map(_is_place_for_data, task.spec.container.mounts))


def _is_store(task: Task) -> bool:
    return is_store(task.spec.container.image, settings_of(task.spec).ready.ports or ())


def _is_place_for_data(mount: Mount) -> bool:
    """Return False for a bind mount outside of the known data directories, which may be the store's configuration."""
    if mount.type is MountType.BIND:
        return is_data_directory(normal_target(mount.target))
    return mount.type is MountType.VOLUME and bool(mount.source)


def _described(task: Task, target: str) -> UnnamedVolume:
    return UnnamedVolume(task.service_id, task.service_name, task.slot, target, task.spec.container.image)


def _is_same_slot(task: Task, other: Task) -> bool:
    return (task.service_id, task.slot) == (other.service_id, other.slot)


@contextmanager
def _retried() -> Iterator[None]:
    try:
        yield
    except _ERRORS as error:
        raise TemporaryError(f"cannot pass on the data of an unnamed volume: {error}") from error
