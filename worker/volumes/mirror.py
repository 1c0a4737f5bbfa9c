"""Makes consistent local copies of volumes that are in use: the mirrors.

The copies have the files of one moment, like disks after a power cut. Backups and standby copies are made from them.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, ExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple
from weakref import WeakValueDictionary

from core.model import CopyKind, VolumeJob, VolumeJobKind, VolumeJobStatus
from core.settings import volumes
from core.settings.labels import TEAM
from worker.task_errors import TaskError, TemporaryError
from worker.volumes import local_copy, rsync, trees
from worker.volumes.engine import Pauses
from worker.volumes.interfaces import Storage, VolumeError
from worker.volumes.job_sets import Member

MIRROR = "mirror"
"""The id of the copy."""
LONGEST_PAUSE = 27.0
"""Seconds. The containers run again within 30 s, even if the engine then does not answer."""
LONGEST_STOP = 300.0
"""Seconds to wait for the end of the containers in the backup mode `stop`."""
_QUICK_ROUND = 1.0
"""Seconds. After a longer round, another round shortens the pause."""
_ROUNDS = 3
_POLL_SECONDS = 0.2

Quiesce = Callable[[Sequence[Member]], AbstractAsyncContextManager[None]]
"""Keeps the volumes' containers from writing during the block."""


@dataclass(frozen=True, slots=True)
class PointInTimeCopy:
    data: Path
    at: int
    """The time of the data (ns)."""


class _Mirror(NamedTuple):
    job: VolumeJob
    source: Path
    folder: Path

    @property
    def data(self) -> Path:
        return self.folder / "data"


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

    def paused(self, members: Sequence[Member]) -> AbstractAsyncContextManager[list[PointInTimeCopy]]:
        """Copy the volumes. Their containers are paused once for the last changes, for LONGEST_PAUSE at most."""
        return self._take(members, self._pause)

    def stopped(self, members: Sequence[Member]) -> AbstractAsyncContextManager[list[PointInTimeCopy]]:
        """Copy the volumes. Report `is_ready`, and copy the last changes once their containers have ended."""
        return self._take(members, self._stop)

    @asynccontextmanager
    async def _take(self, members: Sequence[Member], quiesce: Quiesce) -> AsyncIterator[list[PointInTimeCopy]]:
        jobs = [member.job for member in members]
        async with AsyncExitStack() as cleanup:
            for name in sorted(job.name for job in jobs):
                await cleanup.enter_async_context(self._locks.setdefault(name, asyncio.Lock()))
            mirrors = [await self._begin(job) for job in jobs]
            # Unlike rsync, `cp` is not confined, and a team's other containers could replace a folder by a link.
            has_reflinks = all(TEAM not in job.labels for job in jobs) and local_copy.can_reflink(mirrors[0].folder)
            if has_reflinks:  # a clone takes more space with each write, and the next run does not use it
                cleanup.push_async_callback(self._delete, jobs)
            try:
                with engine_errors():
                    await self._pauses.wait_for_health_checks(await self._containers(members))
                    quiesced = self._in_place(mirrors, quiesce(members))
                    at = await (_clone if has_reflinks else _synchronize)(mirrors, quiesced)
            except (local_copy.DiskTooFull, rsync.NoSpace) as error:
                await self._delete(jobs)
                remedy = ". The backup mode `live` needs no such copy" if jobs[0].kind is VolumeJobKind.BACKUP else ""
                raise VolumeError(f"cannot make a local copy of the volume: {error}{remedy}") from error
            for job in jobs:
                await self._storage.folder(job)  # no generation returns, so the volume had this one all the time
                await self._storage.complete(job.name, MIRROR, at)
            yield [PointInTimeCopy(mirror.data, at) for mirror in mirrors]

    async def _begin(self, job: VolumeJob) -> _Mirror:
        source = await self._storage.folder(job)
        return _Mirror(job, source, await self._storage.work_folder(job.name, MIRROR, CopyKind.MIRROR))

    @asynccontextmanager
    async def _in_place(
        self, mirrors: Sequence[_Mirror], quiesced: AbstractAsyncContextManager[None]
    ) -> AsyncIterator[None]:
        """Check that no unnamed volume has passed to another task. None does while the volumes are held."""
        async with quiesced:
            for mirror in mirrors:
                if await self._storage.folder(mirror.job) != mirror.source:
                    raise VolumeError("the volume's task was replaced during the copy: try again")
            yield

    async def _delete(self, jobs: Sequence[VolumeJob]) -> None:
        for job in jobs:
            await self._storage.delete_copy(job.name, MIRROR)

    @asynccontextmanager
    async def _pause(self, members: Sequence[Member]) -> AsyncIterator[None]:
        with self._hold(members) as until_resumed:
            containers = await self._containers(members)
            try:
                async with self._pauses.paused(containers, LONGEST_PAUSE):
                    if containers:
                        until_resumed.enter_context(_reporting_pause(members))
                    yield
                    await self._check_no_others(members, containers)
            except TimeoutError:
                raise VolumeError(
                    f"the last changes could not be copied within a pause of {LONGEST_PAUSE:g} s, and the containers "
                    f"run again. Keep the engine's data on XFS or btrfs, or for backups set {volumes.BACKUP_MODE} to "
                    f"`stop`, or to `live` with a dump by {volumes.BACKUP_BEFORE}"
                ) from None

    @asynccontextmanager
    async def _stop(self, members: Sequence[Member]) -> AsyncIterator[None]:
        with self._hold(members) as until_resumed:
            running = await self._pauses.running(await self._containers(members))
            for container in running:
                if not container.is_task:
                    raise VolumeError(
                        f"the container {container.name} uses the volume, but belongs to no service: "
                        f"stop it, or set {volumes.BACKUP_MODE} to `pause`"
                    )
            if running:
                until_resumed.enter_context(_reporting_pause(members))
                for member in members:
                    member.report(VolumeJobStatus(is_ready=True))
            try:
                async with asyncio.timeout(LONGEST_STOP):
                    while await self._containers(members):  # noqa: ASYNC110
                        await asyncio.sleep(_POLL_SECONDS)
            except TimeoutError:
                raise VolumeError(f"the volume's tasks have not stopped within {LONGEST_STOP:g} s: try again") from None
            yield
            await self._check_no_others(members, set())

    def _hold(self, members: Sequence[Member]) -> ExitStack:
        holds = ExitStack()
        for member in members:
            holds.enter_context(self._storage.hold(member.job.name))
        return holds

    async def _containers(self, members: Sequence[Member]) -> set[str]:
        return {container for member in members for container in await self._storage.containers(member.job.name)}

    async def _check_no_others(self, members: Sequence[Member], known: set[str]) -> None:
        if not known.issuperset(await self._containers(members)):
            raise VolumeError("a container with the volume was started during the copy: try again")


async def _clone(mirrors: Sequence[_Mirror], quiesced: AbstractAsyncContextManager[None]) -> int:
    """Fill the mirrors with reflinks. Return the time (ns) of the data."""
    for mirror in mirrors:
        await trees.delete(mirror.data)  # a killed daemon may have left a part
    for _ in _early_rounds():
        await trees.sync_filesystem(mirrors[0].source)  # otherwise, each reflink would write its file during the pause
    async with local_copy.leaving_space(mirrors[0].folder, 0), quiesced:
        at = time.time_ns()
        await _run_all(local_copy.copy(mirror.source, mirror.data) for mirror in mirrors)
    return at


async def _synchronize(mirrors: Sequence[_Mirror], quiesced: AbstractAsyncContextManager[None]) -> int:
    """Copy the changes to the mirrors. Return the time (ns) of the data."""
    needed = 0
    for mirror in mirrors:
        needed += max(await local_copy.size_of(mirror.source) - await local_copy.size_of(mirror.folder), 0)
    async with local_copy.leaving_space(mirrors[0].folder, needed), AsyncExitStack() as children:
        copiers = [
            await children.enter_async_context(rsync.copying(mirror.source, mirror.folder, rsync.source_id(mirror.job)))
            for mirror in mirrors
        ]
        for _ in _early_rounds():
            await _run_all(copier.round() for copier in copiers)
        async with quiesced:
            at = time.time_ns()
            await _run_all(copier.round(is_last=True) for copier in copiers)
    return at


def _early_rounds() -> Iterator[None]:
    """Yield for each round before the pause, until one was quick."""
    for _ in range(_ROUNDS):
        begin = time.monotonic()
        yield
        if time.monotonic() - begin < _QUICK_ROUND:
            return


async def _run_all(calls: Iterable[Coroutine[None, None, None]]) -> None:
    """Run the calls at the same time. At the first error, cancel the others and raise it."""
    try:
        async with asyncio.TaskGroup() as group:
            for call in calls:
                group.create_task(call)
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None


@contextmanager
def _reporting_pause(members: Sequence[Member]) -> Iterator[None]:
    """Report the duration of the block as the pause, also after an error."""
    begin = time.monotonic_ns()
    try:
        yield
    finally:
        status = VolumeJobStatus(pause=time.monotonic_ns() - begin)
        for member in members:
            member.report(status)
