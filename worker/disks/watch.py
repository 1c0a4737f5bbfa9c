"""Measures the node's disks, and keeps a report about each one that needs attention."""

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from core.linux.filesystems import Space, Usage, space_of
from core.model import NodeReport, Task
from core.model.status import ReportCode
from worker.disks.shares import share_check
from worker.disks.trend import LOGS, Trend, Unit, described
from worker.disks.writes import disk_check
from worker.executor.backend import Backend
from worker.hangs import Check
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


class _Resource(NamedTuple):
    disk: Path
    unit: Unit


class _Reported(NamedTuple):
    at: float
    share: float
    report: NodeReport


class DiskWatch:
    """`state` is the daemon's folder, and `own` names its large parts. `find_task` returns the node's task or None."""

    def __init__(
        self, backend: Backend, state: Path, own: Mapping[Path, str], find_task: Callable[[str], Task | None]
    ) -> None:
        self.spaces: dict[Path, Space] = {}
        """The last measurement of each disk, by its mount point."""
        self.hang_checks: list[Check] = []
        self._backend = backend
        self._state = state
        self._own = own
        self._find_task = find_task
        self._folders: set[Path] = set()
        """The executor's folders, once they are known."""
        self._trends: dict[_Resource, Trend] = {}
        self._reports: dict[_Resource, _Reported] = {}

    @property
    def reports(self) -> tuple[NodeReport, ...]:
        return tuple(item.report for item in self._reports.values())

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
        folders = {_device(folder): folder for folder in (*sorted(self._folders), self._state)}
        disks = {device: _mount_point(folder) for device, folder in folders.items()}
        self.hang_checks = [disk_check(disks[device], folder, device) for device, folder in folders.items()]
        with suppress(*_ERRORS):
            volumes = await self._backend.volumes.folder()
            self.hang_checks += [share_check(volumes, name) for name in volumes.mounted_shares()]
        self.spaces = {disk: space_of(disk) for disk in disks.values()}
        reports = {}
        for disk, space in self.spaces.items():
            for unit, usage in ((Unit.BYTES, space.bytes), (Unit.INODES, space.inodes)):
                resource = _Resource(disk, unit)
                if reported := await self._report(resource, usage):
                    reports[resource] = reported
        self._reports = reports

    async def _report(self, resource: _Resource, usage: Usage) -> _Reported | None:
        """Take a measurement. Return None if the resource needs no attention."""
        now = time.monotonic()
        trend = self._trends.setdefault(resource, Trend(resource.unit))
        problem = trend.problem(usage.used, usage.free, now)
        if not problem:
            return None
        known = self._reports.get(resource)
        if known and now <= known.at + _REFRESH_SECONDS and abs(usage.share - known.share) <= _REFRESH_SHARE:
            return known
        message = f"the disk of {resource.disk} {problem}. {await self._users(resource, usage)}"
        return _Reported(now, usage.share, NodeReport(ReportCode.DISK, message))

    async def _volumes(self) -> Path:
        return (await self._backend.volumes.folder()).path

    async def _users(self, resource: _Resource, usage: Usage) -> str:
        names = dict(self._own)
        with suppress(*_ERRORS):
            volumes = await self._volumes()
            names |= {folder: f"volume {folder.name}" for folder in volumes.glob("*/")}
            names[volumes.with_name(COPIES)] = "copies of volumes"
            for task_id, folder in (await self._backend.containers.log_folders()).items():
                names[folder] = LOGS + (task.service_name if (task := self._find_task(task_id)) else "removed tasks")
            names[await self._backend.layers.folder()] = "images, build cache and containers' own files"
        folders = [path for path in names if _device(path) == _device(resource.disk)]
        measure = trees.inode_usages if resource.unit is Unit.INODES else trees.disk_usages
        sizes = Counter[str]()
        try:
            async with asyncio.timeout(_MEASURE_SECONDS):
                measured = await measure(folders)
        except TimeoutError:
            return "It has too many files to measure quickly: find the largest with `du`, and free space"
        for path, size in measured.items():
            sizes[names[path]] += size
        return described(sizes, usage.used, resource.unit)


def _device(path: Path) -> int:
    """Return the filesystem that has the path, or would have it."""
    return next(folder for folder in (path, *path.parents) if folder.exists()).stat().st_dev


def _mount_point(path: Path) -> Path:
    real = path.resolve()
    return next(folder for folder in (*reversed(real.parents), real) if _device(folder) == _device(real))
