"""Makes a consistent local copy of a volume that is in use: the mirror.

The copy has the files of one moment, like a disk after a power cut. Backups and standby copies are made from it.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from weakref import WeakValueDictionary

from core.model import CopyKind, VolumeJob, VolumeJobKind
from core.settings import volumes
from core.settings.labels import TEAM
from worker.task_errors import TaskError, TemporaryError
from worker.volumes import local_copy, rsync, trees
from worker.volumes.engine import Pauses
from worker.volumes.interfaces import Storage, VolumeError

MIRROR = "mirror"
"""The id of the copy."""
LONGEST_PAUSE = 27.0
"""Seconds. The containers run again within 30 s, even if the engine then does not answer."""
LONGEST_STOP = 300.0
"""Seconds to wait for the end of the containers in the backup mode `stop`."""
_QUICK_ROUND = 2.0
"""Seconds. After a longer round, another round shortens the pause."""
_ROUNDS = 3
_POLL_SECONDS = 0.2

Quiesce = Callable[[], AbstractAsyncContextManager[None]]
"""Keeps the volume's containers from writing during the block."""


@dataclass(frozen=True, slots=True)
class PointInTimeCopy:
    data: Path
    at: int
    """The time of the data (ns)."""


@contextmanager
def engine_errors() -> Iterator[None]:
    """Convert the engine's errors to VolumeError."""
    try:
        yield
    except (TaskError, TemporaryError) as error:
        raise VolumeError(str(error)) from error


class Mirrors:
    """Each copy stays unchanged until its block ends. Other jobs of the volume wait for this. Raises VolumeError."""

    def __init__(self, storage: Storage, pauses: Pauses) -> None:
        self._storage = storage
        self._pauses = pauses
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    def paused(self, job: VolumeJob) -> AbstractAsyncContextManager[PointInTimeCopy]:
        """Copy the volume. Its containers are paused for the last changes, for LONGEST_PAUSE seconds at most."""
        return self._take(job, lambda: self._pause(job.name))

    def stopped(self, job: VolumeJob, request_stop: Callable[[], None]) -> AbstractAsyncContextManager[PointInTimeCopy]:
        """Copy the volume. Call `request_stop`, and copy the last changes once its containers have ended."""
        return self._take(job, lambda: self._stop(job.name, request_stop))

    @asynccontextmanager
    async def _take(self, job: VolumeJob, quiesce: Quiesce) -> AsyncIterator[PointInTimeCopy]:
        async with self._locks.setdefault(job.name, asyncio.Lock()):
            source = await self._storage.folder(job)
            folder = await self._storage.work_folder(job.name, MIRROR, CopyKind.MIRROR)
            # Unlike rsync, `cp` is not confined, and a team's other containers could replace a folder by a link.
            has_reflinks = TEAM not in job.labels and local_copy.can_reflink(folder)
            try:
                with engine_errors():
                    await self._pauses.wait_for_start(await self._storage.containers(job.name))
                    at = await (self._clone if has_reflinks else self._synchronize)(job, source, folder, quiesce)
            except (local_copy.DiskTooFull, rsync.NoSpace) as error:
                await self._storage.delete_copy(job.name, MIRROR)
                remedy = ". The backup mode `live` needs no such copy" if job.kind is VolumeJobKind.BACKUP else ""
                raise VolumeError(f"cannot make a local copy of the volume: {error}{remedy}") from error
            try:
                await self._storage.complete(job.name, MIRROR, at)
                yield PointInTimeCopy(folder / "data", at)
            finally:
                if has_reflinks:  # a clone takes more space with each write, and the next run does not use it
                    await self._storage.delete_copy(job.name, MIRROR)

    async def _clone(self, job: VolumeJob, source: Path, folder: Path, quiesce: Quiesce) -> int:
        await trees.delete(folder / "data")  # a killed daemon may have left a part
        await trees.sync_filesystem(source)  # otherwise, each reflink would write its file during the pause
        async with local_copy.leaving_space(folder, 0), quiesce():
            at = time.time_ns()
            await self._storage.folder(job)
            await local_copy.copy(source, folder / "data")
        return at

    async def _synchronize(self, job: VolumeJob, source: Path, folder: Path, quiesce: Quiesce) -> int:
        needed = await local_copy.size_of(source) - await local_copy.size_of(folder)
        async with local_copy.leaving_space(folder, max(needed, 0)):
            for _ in range(_ROUNDS):
                begin = time.monotonic()
                await rsync.copy_round(source, folder, rsync.source_id(job))
                if time.monotonic() - begin < _QUICK_ROUND:
                    break
            async with quiesce():
                at = time.time_ns()
                await self._storage.folder(job)
                await rsync.copy_round(source, folder, rsync.source_id(job), is_last=True)
        return at

    @asynccontextmanager
    async def _pause(self, name: str) -> AsyncIterator[None]:
        with self._storage.hold(name):
            containers = await self._storage.containers(name)
            try:
                async with self._pauses.paused(containers, LONGEST_PAUSE):
                    yield
                    await self._check_no_others(name, set(containers))
            except TimeoutError:
                raise VolumeError(
                    f"the last changes could not be copied within a pause of {LONGEST_PAUSE:g} s, and the containers "
                    f"run again. Keep the engine's data on XFS or btrfs, or for backups set {volumes.BACKUP_MODE} to "
                    f"`stop`, or to `live` with a dump by {volumes.BACKUP_BEFORE}"
                ) from None

    @asynccontextmanager
    async def _stop(self, name: str, request_stop: Callable[[], None]) -> AsyncIterator[None]:
        with self._storage.hold(name):
            running = await self._pauses.running(await self._storage.containers(name))
            for container in running:
                if not container.is_task:
                    raise VolumeError(
                        f"the container {container.name} uses the volume, but belongs to no service: "
                        f"stop it, or set {volumes.BACKUP_MODE} to `pause`"
                    )
            if running:
                request_stop()
            try:
                async with asyncio.timeout(LONGEST_STOP):
                    while await self._storage.containers(name):  # noqa: ASYNC110
                        await asyncio.sleep(_POLL_SECONDS)
            except TimeoutError:
                raise VolumeError(f"the volume's tasks have not stopped within {LONGEST_STOP:g} s: try again") from None
            yield
            await self._check_no_others(name, set())

    async def _check_no_others(self, name: str, known: set[str]) -> None:
        if not known.issuperset(await self._storage.containers(name)):
            raise VolumeError("a container with the volume was started during the copy: try again")
