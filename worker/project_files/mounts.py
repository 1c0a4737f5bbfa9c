"""Turns a task's mounts of project paths into mounts that the engine knows."""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from core.docker.file_versions import Listing, is_only_data, read_listing
from core.docker.images import split_reference
from core.docker.project_files import FILES_LABEL, ROOT, SINGLE_FILE_LABEL
from core.errors import PyswarmError
from core.ids import is_id
from core.linux.file_calls import sync_filesystem
from core.logs import logger
from core.model import ContainerSpec, Mount, MountType, RunOptions, Task, TaskState, VolumeOptions
from core.settings.labels import SUBPATH_VOLUMES
from worker.images.store import BlobStore
from worker.project_files import empty_folders
from worker.project_files.archive import unpack
from worker.project_files.folders import Folders
from worker.project_files.subpaths import Subpaths
from worker.project_files.updates import INTERRUPTED, Given, VolumeFiles
from worker.task_errors import TaskError, TemporaryError
from worker.volumes.engine import VOLUME_LABEL, EngineUnavailable
from worker.volumes.interfaces import VolumeError
from worker.volumes.storage import LocalStorage

Root = tuple[int, int]
"""The user id and group id that root in a container has on the host."""
Fetch = Callable[[str], AbstractAsyncContextManager[BlobStore]]
"""Keeps the blobs of the image with this reference on the node during a block. Raises PyswarmError."""
FindUser = Callable[[], Awaitable[int]]
Tasks = Callable[[], Iterable[Task]]
"""Returns the node's tasks."""

_MAX_MANIFEST = 1 << 20
_COVERED_VOLUMES = "/.pyswarm-volumes"

log = logger("worker.docker")


class ProjectFiles:
    """Implements `worker.executor.ProjectMounts`. One thread changes the folders, so changes never overlap."""

    def __init__(self, folder: Path, subpaths: Path, fetch: Fetch, storage: LocalStorage, tasks: Tasks) -> None:
        self._tasks = tasks
        self._folders = Folders(folder)
        self._subpaths = Subpaths(subpaths)
        self._fetch = fetch
        self._storage = storage
        self._thread = ThreadPoolExecutor(1, "project-files")

    async def before_create(self, task: Task, root: Root, mounts_subpaths: bool) -> Task:
        container = task.spec.container
        mounts, labels = list(container.mounts), dict(container.labels)
        partly_mounted: dict[str, VolumeOptions] = {}
        for number, mount in _project_mounts(task):
            with _task_errors(mount):
                if mount.type is MountType.BIND:
                    mounts[number] = replace(mount, source=str(await self._provide(task, number, mount, root)))
                    continue
                if mount.files and (not await self._storage.is_filled(mount.source) or await self._is_due(mount)):
                    async with self._layer(mount):  # so that the start does not wait for other nodes
                        pass
                if mount.volume is not None and mount.volume.subpath and not mounts_subpaths:
                    await self._run(self._subpaths.reserve, task.id, number)
                    source = str(self._subpaths.source(task.id, number))
                    mounts[number] = Mount(MountType.BIND, source, mount.target, mount.read_only)
                    partly_mounted[mount.source] = mount.volume
                    labels[VOLUME_LABEL + mount.source] = ""
                    if SUBPATH_VOLUMES in labels:
                        labels[SUBPATH_VOLUMES] += f"{mount.source},"
        container = replace(container, mounts=tuple(mounts), labels=frozendict(labels))
        for name, options in partly_mounted.items():
            container = _with_covered_volume(container, name, options)
        return replace(task, spec=replace(task.spec, container=container))

    async def before_start(self, task: Task, root: Root, find_user: FindUser) -> None:
        if task.is_safe and (folders := await asyncio.to_thread(empty_folders.new_folders_of, task)):
            await asyncio.to_thread(empty_folders.give_to_user, folders, root[0] + await find_user())
        # Volumes are filled only now, so that a task that never starts does not fix their content.
        for number, mount in _project_mounts(task):
            with _task_errors(mount):
                if mount.volume is not None:
                    write = partial(self._write, mount, root) if mount.files else None
                    data = await self._storage.fill_once(mount.source, mount.volume.labels, write)
                    async with self._storage.lock(f"edits {mount.source}"):
                        await self._update(mount, root)
                    subpath = mount.volume.subpath
                    if subpath:
                        await self._run(self._subpaths.provide, task.id, number, data, subpath, root)
                    if SINGLE_FILE_LABEL in mount.volume.labels and not mount.read_only:
                        await self._run(empty_folders.give_file, data, subpath, root, await find_user())
                    elif task.is_safe and not mount.read_only:
                        await self._give_access(data, subpath, root, find_user)
                elif mount.type is MountType.BIND and not mount.read_only:
                    await self._run(self._folders.give_to_user, task.id, number, await find_user(), root)

    async def after_end(self, task: Task, root: Root) -> None:
        # A revert, or a failed migration, leaves the old tasks running. So no start brings their files back.
        for mount in task.spec.container.mounts:
            try:
                with _task_errors(mount):
                    await self._undo(task, mount, root)
            except (TaskError, TemporaryError) as error:
                log.warning("cannot undo the edits of a project's files", task=task.id, error=str(error))

    async def describe(self, name: str, keys: Sequence[str]) -> dict[str, object] | None:
        """Return the fields of `api.VolumeFiles` for a volume; None if it never had content.

        The archive of a task on the volume stands in for a missing record.
        """
        if not await self._storage.is_filled(name):
            return None
        files = await self._files_in(name)
        record = await self._run(files.given)
        given = record or Given("", {})
        if keys:
            given = given._replace(versions=await self._run(lambda: {key: files.present(key) for key in keys}))
        elif record is None and (mounts := [mount for _, mount in self._users_of(name)]):
            with suppress(PyswarmError):  # the cluster has lost the archive
                async with self._layer(mounts[0]) as layer:
                    given = Given(mounts[0].files, (await self._listing(layer)).presumed)
        is_empty = await self._run(files.is_empty)
        return {"Archive": given.archive, "Versions": given.versions, "HasRecord": bool(record), "IsEmpty": is_empty}

    async def release(self, task: Task) -> None:
        # Of a container that the node has found without its task, only the task's id is known.
        if is_id(task.id) and (_project_mounts(task) or not task.spec.container.image):
            await self._run(self._clean, lambda part: part.release(task.id))

    def sweep(self, keep: Collection[str]) -> None:
        self._thread.submit(self._clean, lambda part: part.sweep(keep))

    def close(self) -> None:
        self._thread.shutdown(wait=False)

    async def _provide(self, task: Task, number: int, mount: Mount, root: Root) -> Path:
        provide = partial(self._folders.provide, task.id, number, split_reference(mount.files)[2], mount.read_only)
        if not await self._run(provide, None):
            async with self._layer(mount) as layer:
                await self._run(provide, partial(unpack, layer, root=root))
        return await self._run(self._folders.source, task.id, number)

    async def _give_access(self, data: Path, subpath: str, root: Root, find_user: FindUser) -> None:
        if await self._run(empty_folders.may_need_access, data, subpath, root):
            await self._run(empty_folders.give_access, data, subpath, root, await find_user())

    async def _write(self, mount: Mount, root: Root, folder: Path) -> Path:
        async with self._layer(mount) as layer:
            await self._run(unpack, layer, folder, root)
            listing = await self._listing(layer)
        await self._run((await self._files_in(mount.source)).record, mount.files, listing.files)
        await self._run(sync_filesystem, folder)
        return folder / ROOT

    async def _is_due(self, mount: Mount) -> bool:
        """Return whether the filled volume must get the files of the mount's archive."""
        if not mount.files or mount.volume is None:
            return False
        given = await self._run((await self._files_in(mount.source)).given)
        is_first = mount.files == mount.volume.labels.get(FILES_LABEL)
        if given is None:
            return not is_first
        return given.archive != mount.files and not (is_first and is_only_data(mount.volume.subpath, given.versions))

    def _users_of(self, volume: str) -> list[tuple[Task, Mount]]:
        """Return the starting and running tasks that give the volume files, with their mounts."""
        live = (task for task in self._tasks() if TaskState.STARTING <= task.status.state <= TaskState.RUNNING)
        mounts = ((task, mount) for task in live for mount in task.spec.container.mounts if mount.files)
        return [(task, mount) for task, mount in mounts if mount.source == volume]

    async def _undo(self, ended: Task, mount: Mount, root: Root) -> None:
        if mount.volume is None or not mount.files:
            return
        async with self._storage.lock(f"edits {mount.source}"):
            others = [(task, other) for task, other in self._users_of(mount.source) if task.id != ended.id]
            if not others or any(other.files == mount.files for _, other in others):
                return
            given = await self._run((await self._files_in(mount.source)).given)
            if given is None or given.archive not in (mount.files, INTERRUPTED):
                return
            for task, other in others:
                if task.desired_state is TaskState.RUNNING and await self._update(other, root):
                    return

    async def _update(self, mount: Mount, root: Root) -> bool:
        """Give the volume the files of the mount's archive if that is due, and return whether it was."""
        if mount.volume is None or not await self._is_due(mount):
            return False
        files = VolumeFiles(await self._storage.data(mount.source), SINGLE_FILE_LABEL in mount.volume.labels)
        async with self._storage.scratch(mount.source) as folder, self._layer(mount) as layer:
            await self._run(unpack, layer, folder, root)
            await self._run(sync_filesystem, folder)
            await self._run(files.update, mount.files, await self._listing(layer), folder / ROOT, root)
        return True

    async def _files_in(self, volume: str) -> VolumeFiles:
        return VolumeFiles(await self._storage.data(volume))

    async def _listing(self, layer: Path) -> Listing:
        try:
            return await self._run(read_listing, layer)
        except ValueError as error:
            raise TaskError(f"the archive is invalid: {error}") from None

    @asynccontextmanager
    async def _layer(self, mount: Mount) -> AsyncIterator[Path]:
        async with self._fetch(mount.files) as store:
            manifest = json.loads(await self._run(store.read, split_reference(mount.files)[2], _MAX_MANIFEST))
            match manifest:
                case {"layers": [{"digest": str(digest)}]}:
                    yield store.path(digest)
                case _:
                    raise TaskError(f"{mount.files} is an image, not an archive of files")

    def _clean(self, action: Callable[[Folders | Subpaths], None]) -> None:
        """Run the action for both kinds of mounts. After an error, the next start of the daemon tries again."""
        for part in (self._subpaths, self._folders):
            try:
                action(part)
            except OSError as error:
                log.warning("cannot remove a task's files of its project", error=str(error))

    async def _run[T](self, work: Callable[..., T], *arguments: Any) -> T:
        """Run `work` in the thread. A cancelled call waits for its end, because the caller then deletes its files."""
        future = asyncio.get_running_loop().run_in_executor(self._thread, work, *arguments)
        try:
            return await asyncio.shield(future)
        finally:
            await asyncio.gather(future, return_exceptions=True)


def _with_covered_volume(container: ContainerSpec, name: str, options: VolumeOptions) -> ContainerSpec:
    """Add a mount of the whole volume, and cover it with an empty tmpfs.

    The engine counts only such a mount as a use. Without it, `docker volume prune` would delete the volume.
    """
    target = f"{_COVERED_VOLUMES}/{name}"
    whole = replace(options, subpath="", no_copy=True)
    mount = Mount(MountType.VOLUME, name, target, read_only=True, volume=whole)
    run_options = container.run_options or RunOptions()
    covering = replace(run_options, tmpfs=(*run_options.tmpfs, f"{target}:ro"))
    return replace(container, mounts=(*container.mounts, mount), run_options=covering)


def _project_mounts(task: Task) -> list[tuple[int, Mount]]:
    """Return the mounts with their positions. Raises TaskError for an id that could lead out of a folder."""
    found = [(number, mount) for number, mount in enumerate(task.spec.container.mounts) if mount.project_path]
    if found and not is_id(task.id):
        raise TaskError(f"invalid task id {task.id!r}")
    return found


@contextmanager
def _task_errors(mount: Mount) -> Iterator[None]:
    failure = f"cannot provide {mount.project_path} at {mount.target}"
    try:
        yield
    except EngineUnavailable as error:
        raise TemporaryError(str(error)) from error
    except OSError as error:
        raise TaskError(f"{failure}: {error.strerror}") from error
    except (TaskError, VolumeError, PyswarmError) as error:
        raise TaskError(f"{failure}: {error}") from error
