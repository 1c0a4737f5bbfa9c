"""Provides a task's secrets and configs as files in a tmpfs. Each file is bind-mounted into the container.

The files are never written to a disk.
"""

import asyncio
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from core.files import make_private_folder
from core.ids import is_id
from core.linux import mounts
from core.logs import logger
from core.model import FileTarget, Mount, MountType, SecretOrConfig, SecretOrConfigKey, Task
from core.model.secrets_and_configs import key_of, name_of, noun_of, references_of, target_of
from worker.executor import tmpfs
from worker.executor.secrets_and_configs import SecretsAndConfigs
from worker.task_errors import TaskError

Expand = Callable[[SecretOrConfig, Mapping[SecretOrConfigKey, SecretOrConfig]], Awaitable[bytes]]
"""Expands a secret or config that is a template, given all secrets and configs of the task."""
FindRoot = Callable[[], Awaitable[tuple[int, int]]]
"""Returns the user id and group id that root in the task's container has on the host."""

log = logger("worker.executor")


@dataclass(frozen=True, slots=True)
class _File:
    data: bytes = field(repr=False)
    target: FileTarget


class TaskFiles:
    """Mounts one tmpfs below `folder` for each task with secrets or configs.

    A single thread mounts and unmounts. These operations therefore never overlap, and finish even if a call is
    cancelled.
    """

    def __init__(self, folder: Path, secrets_and_configs: SecretsAndConfigs) -> None:
        self._folder = folder
        self._secrets_and_configs = secrets_and_configs
        self._thread = ThreadPoolExecutor(1, "task-files")

    async def provide(self, task: Task, expand: Expand, find_root: FindRoot) -> None:
        """Write the files that `binds` refers to.

        Raises TaskError if a secret or config was removed or the tmpfs cannot be mounted. Also raises the errors of
        `expand` and `find_root`.
        """
        references = references_of(task.spec.container)
        if not references:
            return
        secrets_and_configs: dict[SecretOrConfigKey, SecretOrConfig] = {}
        for reference in references:
            item = await self._secrets_and_configs.get(key_of(reference))
            if item is None:
                noun, name = noun_of(key_of(reference)[0]), name_of(reference)
                raise TaskError(f"{noun} {name} was removed; remove it from the service too")
            secrets_and_configs[key_of(reference)] = item
        files = []
        for reference in references:
            item = secrets_and_configs[key_of(reference)]
            data = await expand(item, secrets_and_configs) if item.spec.templating else item.spec.data
            files.append(_File(data, reference.file))
        root = await find_root()
        try:
            await self._run(_write, self.mount_point(task.id), files, root)
        except OSError as error:
            raise TaskError(
                f"the task's secrets and configs cannot be mounted: {error}; the daemon must run as root"
            ) from error

    @asynccontextmanager
    async def provided(self, task: Task, expand: Expand, find_root: FindRoot) -> AsyncIterator[None]:
        """Call `provide`, and remove the files if the body of the `with` statement raises TaskError."""
        await self.provide(task, expand, find_root)
        try:
            yield
        except TaskError:
            await self.remove(task.id)
            raise

    async def secrets_of(self, task: Task) -> list[bytes] | None:
        """Return the data of the task's secrets; None if the node no longer has one of them."""
        items = [await self._secrets_and_configs.get(key_of(item)) for item in task.spec.container.secrets]
        return [item.spec.data for item in items if item] if all(items) else None

    async def provide_folder(self, task_id: str, size: int, files: int) -> None:
        """Mount a writable tmpfs for a task without secrets and configs, unless it exists. Raises TaskError."""
        try:
            await self._run(_mount_writable, self.mount_point(task_id), size, files)
        except OSError as error:
            raise TaskError(f"the task's files cannot be mounted: {error}; the daemon must run as root") from error

    def binds(self, task: Task) -> list[Mount]:
        """Return the container's mounts of the files: first the secrets, then the configs."""
        return [
            Mount(MountType.BIND, str(self.mount_point(task.id) / str(number)), target_of(reference), read_only=True)
            for number, reference in enumerate(references_of(task.spec.container))
        ]

    async def remove(self, task_id: str) -> None:
        """Remove the task's files. Call this after the container has ended."""
        if is_id(task_id):
            await self._run(_remove, self._folder / task_id)

    def sweep(self, keep: Collection[str]) -> None:
        """Start to remove the files of all tasks except `keep`.

        Later calls of `provide` and `remove` wait for the end of this removal.
        """
        self._thread.submit(clear, self._folder, keep)

    def close(self) -> None:
        self._thread.shutdown(wait=False)

    def mount_point(self, task_id: str) -> Path:
        """Return the task's folder. Raises TaskError for an invalid id, which could lead out of `folder`."""
        if not is_id(task_id):
            raise TaskError(f"invalid task id {task_id!r}")
        return self._folder / task_id

    async def _run[T](self, work: Callable[..., T], *arguments: Any) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._thread, work, *arguments)


def clear(folder: Path, keep: Collection[str] = ()) -> None:
    if folder.is_dir():
        for mount_point in folder.iterdir():
            if mount_point.name not in keep:
                _remove(mount_point)


def _write(mount_point: Path, files: Sequence[_File], root: tuple[int, int]) -> None:
    """Mount a tmpfs at `mount_point`, write `files`, and make the tmpfs read-only.

    If a read-only tmpfs is already mounted there, do nothing, because its files are complete.
    """
    if mount_point.is_mount():
        if tmpfs.is_read_only(mount_point):
            return
        mounts.unmount(mount_point)
    _mount_writable(mount_point, _size(files), len(files))
    try:
        for number, file in enumerate(files):
            _write_file(mount_point / str(number), file, root)
        tmpfs.make_read_only(mount_point)
    except OSError:
        _remove(mount_point)
        raise


def _mount_writable(mount_point: Path, size: int, files: int) -> None:
    if not mount_point.is_mount():
        make_private_folder(mount_point.parent)
        mount_point.mkdir(mode=0o700, exist_ok=True)
        tmpfs.mount(mount_point, size, files)


def _write_file(path: Path, file: _File, root: tuple[int, int]) -> None:
    descriptor = os.open(path, os.O_CREAT | os.O_EXCL | os.O_WRONLY | os.O_CLOEXEC, 0o600)
    with open(descriptor, "wb") as opened:
        opened.write(file.data)
        os.fchown(descriptor, root[0] + int(file.target.uid), root[1] + int(file.target.gid))
        os.fchmod(descriptor, file.target.mode)


def _size(files: Iterable[_File]) -> int:
    """Return the size of the tmpfs in bytes. Each file needs whole pages.

    An empty file counts as one page, because a tmpfs of size 0 has no limit.
    """
    page = os.sysconf("SC_PAGESIZE")
    return sum(max(1, -(-len(file.data) // page)) * page for file in files)


def _remove(mount_point: Path) -> None:
    """Unmount and remove `mount_point`. If this fails, `sweep` tries again at the next start of the daemon."""
    try:
        if mount_point.is_mount():
            mounts.unmount(mount_point)
        mount_point.rmdir()
    except FileNotFoundError:
        return
    except OSError as error:
        log.warning("cannot unmount a task's secrets and configs", place=str(mount_point), error=str(error))
