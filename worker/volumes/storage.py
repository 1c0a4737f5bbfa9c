"""The node's volumes and their copies. Implements `worker.volumes.interfaces.Storage`."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple
from weakref import WeakValueDictionary

from core.clock import Clock
from core.docker.images import engine_name
from core.model import CopyKind, UnnamedVolume, VolumeHome, VolumeImage, VolumeJob
from core.settings.unnamed_volumes import is_unnamed
from core.settings.volumes import is_name
from worker.images import Puller
from worker.images.local import LocalImages
from worker.volumes import trees
from worker.volumes.disk import Content, Disk
from worker.volumes.engine import EngineVolume, VolumeEngine, VolumesFolder, volume_errors
from worker.volumes.interfaces import VolumeError
from worker.volumes.rules import KEEP_TIME, Copy, Marker, Step
from worker.volumes.unnamed import EngineWithUnnamed


class Found(NamedTuple):
    volume: EngineVolume
    content: Content


class Inventory(NamedTuple):
    volumes: Mapping[str, Found]
    copies: Sequence[Copy]
    removed: Mapping[str, Marker]
    """The volumes that users have removed through pyswarm's socket."""
    has_trash: bool
    disk: Disk
    unnamed: tuple[UnnamedVolume, ...] = ()


class LocalStorage:
    """`clock` must be the system's clock, because its times are stored. Each method may raise VolumeError."""

    def __init__(self, engine: VolumeEngine, clock: Clock, images: LocalImages, puller: Puller) -> None:
        self.engine: VolumeEngine = EngineWithUnnamed(engine, self.on_disk)
        self._images = images
        self._puller = puller
        self.on_change: Callable[[], None] = lambda: None
        """Called after a job has changed a copy."""
        self._clock = clock
        self._disks: dict[VolumesFolder, Disk] = {}
        # With one thread, a change finishes before the next one begins, even if its caller is cancelled.
        self._thread = ThreadPoolExecutor(1, "volumes")
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._holds: Counter[str] = Counter()

    async def close(self) -> None:
        await asyncio.to_thread(self._thread.shutdown)

    # The methods of `Storage`

    async def folder(self, job: VolumeJob) -> Path:
        if not await self.has(job.name, Marker(job.volume_id, job.generation)):
            raise VolumeError(
                f"this node lacks the current data of volume {job.name}; see `pyswarm volume inspect {job.name}`"
            )
        _check_plain(await self.engine.volume(job.name))
        return await self.on_disk(lambda disk: disk.live_data(job.name))

    async def work_folder(self, name: str, copy_id: str, kind: CopyKind) -> Path:
        return await self.change(lambda disk: disk.begin(name, copy_id, kind, self._clock.now()))

    async def complete(self, name: str, copy_id: str, at: int) -> None:
        await trees.sync_filesystem(await self.on_disk(lambda disk: disk.copy_folder(name, copy_id)))
        await self.change(lambda disk: disk.complete(name, copy_id, at))

    async def complete_folder(self, name: str, copy_id: str) -> Path | None:
        return await self.on_disk(
            lambda disk: disk.copy_folder(name, copy_id) if disk.complete_copy(name, copy_id) else None
        )

    async def copy_time(self, name: str, copy_id: str) -> int:
        copy = await self.on_disk(lambda disk: disk.complete_copy(name, copy_id))
        if copy is None:
            raise VolumeError(f"this node has no complete copy {copy_id} of volume {name}")
        return copy.at

    async def replace_copies(self, names: Sequence[str], copy_id: str, by: str) -> None:
        await self.change(lambda disk: disk.replace(names, copy_id, by))

    async def delete_copy(self, name: str, copy_id: str) -> None:
        await self._delete(await self.change(lambda disk: disk.discard(name, copy_id)))

    async def containers(self, name: str) -> Sequence[str]:
        async with self.lock(name):  # so that the result includes a container that is being started
            return [container.id for container in await self.engine.containers(name) if container.is_running]

    async def pull(self, images: Sequence[VolumeImage]) -> None:
        for image in images:
            with volume_errors(f"image {image.image} is not on this node and cannot be pulled"):
                if await self._images.find(engine_name(image.image)) is None:
                    await self._puller.pull(image.image, image.registry_auth)

    @contextmanager
    def hold(self, name: str) -> Iterator[None]:
        self._holds += Counter([name])
        try:
            yield
        finally:
            self._holds -= Counter([name])

    # For mounts of a project's folders

    async def is_filled(self, name: str) -> bool:
        return await self.on_disk(lambda disk: disk.is_filled(name))

    async def fill_once(
        self, name: str, labels: Mapping[str, str], write: Callable[[Path], Awaitable[Path]] | None
    ) -> Path:
        """Create the volume unless it exists, fill it unless it ever had content, and return its data folder.

        `write` creates the content in an empty folder, syncs it, and returns its path. None stands for no content.
        """
        async with self.lock(f"filling {name}"):  # the caller may hold the volume's own lock
            if (volume := await self.engine.volume(name)) is None:
                await self.engine.create(name, labels)
            _check_plain(volume)
            if not await self.is_filled(name):
                async with self.scratch(name) as partial:
                    content = await write(partial) if write is not None else None
                    await self.on_disk(lambda disk: disk.fill(name, content))
        return await self.data(name)

    async def data(self, name: str) -> Path:
        return await self.on_disk(lambda disk: disk.data(name))

    @asynccontextmanager
    async def scratch(self, name: str) -> AsyncIterator[Path]:
        """Yield an empty folder beside the volume's data, to one caller at a time."""
        partial = await self.on_disk(lambda disk: disk.filling_folder(name))
        async with self.lock(f"scratch {name}"):
            await self._delete(partial)  # left by a crash
            try:
                await self.on_disk(lambda _: partial.mkdir(mode=0o700))
                yield partial
            finally:
                await self._delete(partial)

    # For the reconciler and the claim guard

    def is_held(self, name: str) -> bool:
        return name in self._holds

    def lock(self, name: str) -> asyncio.Lock:
        """Return the lock that is held while a task starts on the volume, and while its data is replaced."""
        return self._locks.setdefault(name, asyncio.Lock())

    async def has(self, name: str, marker: Marker) -> bool:
        return await self.on_disk(lambda disk: disk.content(name)) == Content(marker, exists=True)

    async def inventory(self) -> Inventory:
        listed = [volume for volume in await self.engine.volumes() if is_name(volume.name)]

        def read(disk: Disk) -> Inventory:
            volumes = {
                volume.name: Found(volume, disk.content(volume.name) if volume.is_local else Content(exists=True))
                for volume in listed
            }
            return Inventory(
                volumes, disk.copies(), disk.removed(), bool(disk.trash()), disk, tuple(disk.unnamed().values())
            )

        return await self.on_disk(read)

    async def take(self, step: Step, home: VolumeHome) -> bool:
        """Take a step that changes the volume. Return False if it must wait for the end of a task's container."""
        name = home.name
        await self.on_disk(lambda disk: disk.data(name))  # check the name before the engine gets it
        async with self.lock(name):
            volume = await self.engine.volume(name)
            if step not in (Step.ADOPT, Step.CREATE) and await self._is_in_use(name):
                return False
            if step is Step.INSTALL and is_unnamed(home.origin) and await self._is_in_use(home.origin):
                return False
            if step is Step.SET_ASIDE:
                await self._set_aside(home, volume)
                return True
            if step in (Step.INSTALL, Step.RENEW) or (volume is not None and not volume.is_local):
                _check_plain(volume)
            if volume is None:
                if step is Step.ADOPT and not is_unnamed(name):
                    return False  # it has just been removed
                await self.engine.create(name, home.labels)
            await self.on_disk(lambda disk: self._put_in_place(disk, step, home))
        return True

    async def empty_trash(self) -> None:
        """Delete all that can be deleted, and then raise the first error."""
        errors = []
        for folder in await self.on_disk(Disk.trash):
            try:
                await self._delete(folder)
            except VolumeError as error:
                errors.append(error)
        if errors:
            raise errors[0]

    async def on_disk[T](self, work: Callable[[Disk], T]) -> T:
        """Return the result of `work`, which runs in a thread."""
        folder = await self.engine.folder()

        def run() -> T:
            if folder not in self._disks:
                self._disks[folder] = Disk(folder)
            return work(self._disks[folder])

        try:
            return await asyncio.get_running_loop().run_in_executor(self._thread, run)
        except OSError as error:
            # The names of files would differ in each attempt, and each new message is a write to the Raft log.
            raise VolumeError(f"{error.strerror}; check {folder.path}, its mounts and its free space") from error

    async def change[T](self, work: Callable[[Disk], T]) -> T:
        """Like `on_disk`, but cause a new report."""
        try:
            return await self.on_disk(work)
        finally:
            self.on_change()

    async def _delete(self, folder: Path) -> None:
        async with self.lock(str(folder)):  # a job and `empty_trash` may both try it
            await trees.delete(folder)

    async def _is_in_use(self, name: str) -> bool:
        running = [container for container in await self.engine.containers(name) if container.is_running]
        if other := next((container for container in running if not container.task_id), None):
            raise VolumeError(f"the container {other.name} uses outdated data of volume {name}; stop the container")
        return bool(running)

    async def _set_aside(self, home: VolumeHome, volume: EngineVolume | None) -> None:
        if volume is not None and volume.options:  # its data is on another device or server
            await self.on_disk(lambda disk: disk.unmark(home.name))
            return
        now = self._clock.now()
        await self.on_disk(lambda disk: disk.set_aside(home.name, now, now + KEEP_TIME if home.was_moved else 0))
        with suppress(VolumeError):  # stopped containers refer to the volume, which is empty now
            await self.engine.remove(home.name)

    def _put_in_place(self, disk: Disk, step: Step, home: VolumeHome) -> None:
        if step is Step.INSTALL:
            disk.install(home.name, home.origin, Marker.of(home), self._clock.now())
            return
        if step is Step.RENEW:
            disk.set_aside(home.name, self._clock.now())
        if step is Step.ADOPT and is_unnamed(home.name):
            disk.adopt_unnamed(home.name)
        disk.mark(home.name, Marker.of(home))


def _check_plain(volume: EngineVolume | None) -> None:
    if volume is not None and volume.options:
        raise VolumeError(
            f"volume {volume.name} has a driver or driver options on this node, so pyswarm cannot manage its data; "
            "give it the label pyswarm.volume.placement=any, or remove it there with `docker volume rm`, which deletes "
            "the data that it keeps on this node"
        )
