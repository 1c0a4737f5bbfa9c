"""Reports that a starting task has written to its volume or folder, and lets it finish converting its data."""

import asyncio
import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

from core.clock import SECOND
from core.known_software import is_store
from core.model import ContainerStatus, MountType, Task
from core.settings.paths import is_data
from core.settings.service import settings_of
from worker.executor.containers import Container
from worker.listeners import is_open_to_clients
from worker.volumes.engine import VolumeEngine
from worker.volumes.interfaces import VolumeError
from worker.volumes.recent_writes import has_write_since

_FIRST_PAUSE = 0.5
_LONGEST_PAUSE = 5.0
_QUIET_TIME = 120 * SECOND
"""A conversion counts as stuck after this time without a write."""
_LONGEST_CONVERSION = 30 * 60.0
"""After this time (s), failed health checks count again: a broken server may keep writing its log to the volume."""
_START_TIME_FIELD = 19
"""The index in /proc/PID/stat, counted from the field after the command's name."""

IsConverting = Callable[[], Awaitable[bool]]
"""Returns whether the task is a server that does not listen yet, and still writes to its data."""


async def finish_conversion(container: Container, is_converting: IsConverting) -> None:
    """Wait while a container that has never been healthy converts its data. A stop could leave that unreadable."""
    ends = (container.healthy, container.ended)
    deadline = time.monotonic() + _LONGEST_CONVERSION
    while not any(end.done() for end in ends) and time.monotonic() < deadline and await is_converting():
        await asyncio.wait(ends, timeout=_QUIET_TIME / SECOND, return_when=asyncio.FIRST_COMPLETED)
        if container.is_healthy:
            container.forget_failed_checks()


@asynccontextmanager
async def reporting_writes(
    task: Task,
    container: ContainerStatus | None,
    volumes: VolumeEngine,
    report: Callable[[bool], None],
    unnamed: Sequence[Path] = (),
) -> AsyncIterator[IsConverting]:
    """Watch a task with a readiness label while the block waits for its start. `report` is `Controller.on_write`."""
    names = [claim.name for claim in task.volumes if not claim.is_shared]
    binds = (mount for mount in task.spec.container.mounts if mount.type is MountType.BIND)
    written = (mount for mount in binds if is_data(mount.source) and not (mount.read_only or mount.files))
    folders = [*unnamed, *(Path(mount.source) for mount in written)]
    if not (names or folders) or container is None or settings_of(task.spec).ready.ports is None:
        yield _never
        return
    watch = _Watch(container.pid, task.spec.container.image, names, folders, volumes, report)
    polling = asyncio.create_task(watch.poll())
    try:
        yield watch.is_converting if _is_server(task) else _never
    finally:
        polling.cancel()
    await watch.finish()


async def _never() -> bool:
    return False


def _is_server(task: Task) -> bool:
    """Return whether the task is expected to listen. A worker's writes would otherwise excuse it for ever."""
    has_ports = settings_of(task.spec).ready.ports or (task.peers is not None and task.peers.ports)
    return bool(has_ports) or is_store(task.spec.container.image, ())


class _Watch:
    def __init__(
        self,
        pid: int,
        image: str,
        names: Sequence[str],
        folders: Sequence[Path],
        volumes: VolumeEngine,
        report: Callable[[bool], None],
    ) -> None:
        self._pid = pid
        self._image = image
        self._names = names
        self._folders = folders
        self._volumes = volumes
        self._report = report
        self._has_reported = False

    async def poll(self) -> None:
        """Report the first write, and then that the task listens."""
        pause = _FIRST_PAUSE
        while True:
            await asyncio.sleep(pause)
            pause = min(pause * 1.2, _LONGEST_PAUSE)
            if not (self._has_reported or await self._has_written()):
                continue
            listens = await asyncio.to_thread(is_open_to_clients, self._pid, self._image)
            if listens or not self._has_reported:
                self._report(not listens)
                self._has_reported = True
            if listens:
                return

    async def finish(self) -> None:
        """Report a write since the last poll. The task has no clients yet, so it is no upload."""
        if not self._has_reported and await self._has_written():
            self._report(False)

    async def is_converting(self) -> bool:
        if await asyncio.to_thread(is_open_to_clients, self._pid, self._image):
            return False
        return await self._has_written(after=time.time_ns() - _QUIET_TIME)

    async def _has_written(self, after: int = 0) -> bool:
        try:
            since = max(after, await asyncio.to_thread(_started_at, self._pid))
            folder = await self._volumes.folder()
        except OSError, VolumeError:  # the process has ended, or the engine does not respond
            return False
        for path in (*(folder.path / name / "_data" for name in self._names), *self._folders):
            if await asyncio.to_thread(has_write_since, path, since):
                return True
        return False


def _started_at(pid: int) -> int:
    """Return when the process began (ns). The kernel also knows this after a restart of the daemon."""
    fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
    after_boot = int(fields[_START_TIME_FIELD]) * SECOND // os.sysconf("SC_CLK_TCK")
    booted_at = time.time_ns() - time.clock_gettime_ns(time.CLOCK_BOOTTIME)
    return booted_at + after_boot
