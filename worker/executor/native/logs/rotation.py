"""Rotates the logs that have a size limit. They grow beyond it until the next check, and while no daemon runs."""

import asyncio
import os
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from pathlib import Path

from core.logs import logger
from worker.executor.native.container import NativeContainer
from worker.executor.native.folder import TaskFolder
from worker.executor.native.logs.files import new_number, numbered
from worker.executor.native.logs.settings import Limits, driver_of, limits_of

_IDLE_SECONDS, _BUSY_SECONDS = 1.0, 0.1
"""The time between two checks, without and with a log that grows quickly."""
_SOON_SECONDS = 10
"""A log grows quickly if it would reach its limit within this many seconds."""
_REOPEN = b"2 0 0\n"

log = logger("worker.native")


class Rotation:
    """The rotation of one container's log."""

    def __init__(self, folder: TaskFolder, limits: Limits) -> None:
        self._folder = folder
        self._limits = limits
        self._inode = self._size = 0
        """Of the current file at the last check."""
        self._is_requested = False
        """Whether conmon was told to replace this file. A second request would discard the next file."""
        self._is_logged = False

    async def check(self, seconds: float) -> bool:
        """Take the next step, `seconds` after the last one. Return whether the log grows quickly."""
        try:
            current = self._folder.log.stat()
            if current.st_ino != self._inode:
                self._inode, self._size, self._is_requested = current.st_ino, 0, False
                if numbered(self._folder.log):
                    await _delete(self._link(current)[: -self._limits.files])
            growth, self._size = current.st_size - self._size, current.st_size
            if current.st_size >= self._limits.size and not self._is_requested:
                self._link(current)
                self._request()
                return True
        except OSError as error:
            if not self._is_logged and self._folder.log.exists():
                self._is_logged = True
                log.warning("a task's log cannot be rotated", folder=str(self._folder.path), reason=str(error))
            self._inode = self._inode if self._is_requested else 0
            return False
        return growth * _SOON_SECONDS > self._limits.size * seconds

    def _link(self, current: os.stat_result) -> list[Path]:
        """Give the current file its number, unless it has one. Return all links, the oldest first."""
        path = self._folder.log
        links = numbered(path)
        if (number := new_number(links, current)) is not None:
            links[number] = path.with_suffix(f".{number}")
            os.link(path, links[number])
        return list(links.values())

    def _request(self) -> None:
        tell_monitor(self._folder.control, _REOPEN)
        self._is_requested = True


async def rotate(containers: Callable[[], Iterable[NativeContainer]]) -> None:
    """Rotate the logs of the running containers until cancelled."""
    rotations: dict[str, Rotation | None] = {}
    pause = _IDLE_SECONDS
    while True:
        await asyncio.sleep(pause)
        rotations = {
            container.id: rotations[container.id] if container.id in rotations else _rotation(container)
            for container in containers()
            if container.is_running
        }
        busy = [await rotation.check(pause) for rotation in rotations.values() if rotation is not None]
        pause = _BUSY_SECONDS if any(busy) else _IDLE_SECONDS


def _rotation(container: NativeContainer) -> Rotation | None:
    limits = limits_of(driver_of(container.task))
    return Rotation(container.folder, limits) if limits.size else None


def tell_monitor(fifo: Path, line: bytes) -> None:
    """Write a command to one of conmon's FIFOs. Raises OSError, for example if conmon has ended."""
    descriptor = os.open(fifo, os.O_WRONLY | os.O_NONBLOCK)
    try:
        os.write(descriptor, line)
    finally:
        os.close(descriptor)


async def _delete(paths: Iterable[Path]) -> None:
    """Remove the names at once, and free the space in a thread, because this is slow for large files."""
    files = ExitStack()
    try:
        for path in paths:
            files.enter_context(path.open("rb", 0))
            path.unlink()
    finally:
        await asyncio.to_thread(files.close)
