"""Measures the node's disks, and keeps a report about each one that needs attention."""

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path

from core.linux.filesystems import Space, space_of
from core.model import NodeReport, Task
from core.model.status import ReportCode
from worker.disks.trend import LOGS, Trend, described
from worker.executor.backend import Backend
from worker.task_errors import TaskError, TemporaryError
from worker.volumes import trees
from worker.volumes.disk import COPIES
from worker.volumes.interfaces import VolumeError

CHECK_SECONDS = 10.0
_REFRESH_SECONDS = 3600.0
_REFRESH_SHARE = 0.05
"""A report is renewed only after this time or this change of the used share, because the node then registers again."""
_MEASURE_SECONDS = 60.0
_ERRORS = (TaskError, TemporaryError, VolumeError, OSError)


class DiskWatch:
    """`state` is the daemon's folder, and `own` names its large parts. `find_task` returns the node's task or None."""

    def __init__(
        self, backend: Backend, state: Path, own: Mapping[Path, str], find_task: Callable[[str], Task | None]
    ) -> None:
        self.spaces: dict[Path, Space] = {}
        """The last measurement of each disk, by its mount point."""
        self._backend = backend
        self._state = state
        self._own = own
        self._find_task = find_task
        self._folders: set[Path] = set()
        """The executor's folders, once they are known."""
        self._trends: dict[Path, Trend] = {}
        self._reports: dict[Path, tuple[float, float, NodeReport]] = {}
        """Each report with its time and the used share."""

    @property
    def reports(self) -> tuple[NodeReport, ...]:
        return tuple(report for _, _, report in self._reports.values())

    async def run(self, on_change: Callable[[], None]) -> None:
        """Run until cancelled. Call `on_change` after each change of `reports`."""
        while True:
            before = self.reports
            await self.check()
            if self.reports != before:
                on_change()
            await asyncio.sleep(CHECK_SECONDS)

    async def check(self) -> None:
        with suppress(*_ERRORS):  # the engine may be down
            self._folders = self._folders or {await self._backend.layers.folder(), await self._volumes()}
        disks = {_device(folder): _mount_point(folder) for folder in (*sorted(self._folders), self._state)}
        self.spaces = {disk: space_of(disk) for disk in disks.values()}
        known, now, reports = self._reports, time.monotonic(), {}
        for disk, space in self.spaces.items():
            if not (problem := self._trends.setdefault(disk, Trend()).problem(*space, now)):
                continue
            at, share, report = known.get(disk, (0.0, 0.0, None))
            if report is None or now > at + _REFRESH_SECONDS or abs(space.share - share) > _REFRESH_SHARE:
                message = f"the disk of {disk} {problem}. {await self._users(disk, space)}"
                at, share, report = now, space.share, NodeReport(ReportCode.DISK, message)
            reports[disk] = at, share, report
        self._reports = reports

    async def _volumes(self) -> Path:
        return (await self._backend.volumes.folder()).path

    async def _users(self, disk: Path, space: Space) -> str:
        names = dict(self._own)
        with suppress(*_ERRORS):
            volumes = await self._volumes()
            names |= {folder: f"volume {folder.name}" for folder in volumes.glob("*/")}
            names[volumes.with_name(COPIES)] = "copies of volumes"
            for task_id, folder in (await self._backend.containers.log_folders()).items():
                names[folder] = LOGS + (task.service_name if (task := self._find_task(task_id)) else "removed tasks")
            names[await self._backend.layers.folder()] = "images, build cache and containers' own files"
        sizes = Counter[str]()
        try:
            async with asyncio.timeout(_MEASURE_SECONDS):
                measured = await trees.disk_usages([path for path in names if _device(path) == _device(disk)])
        except TimeoutError:
            return "It has too many files to measure quickly: find the largest with `du`, and free space"
        for path, size in measured.items():
            sizes[names[path]] += size
        return described(sizes, space.used)


def _device(path: Path) -> int:
    """Return the filesystem that has the path, or would have it."""
    return next(folder for folder in (path, *path.parents) if folder.exists()).stat().st_dev


def _mount_point(path: Path) -> Path:
    real = path.resolve()
    return next(folder for folder in (*reversed(real.parents), real) if _device(folder) == _device(real))
