"""Copies folders within one filesystem, and keeps copies from filling it."""

import asyncio
import fcntl
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from tempfile import TemporaryFile

from core.text import printable
from core.units import format_size
from core.words import shortened
from worker import programs
from worker.volumes import trees
from worker.volumes.interfaces import VolumeError

_FICLONE = 0x40049409
_LARGEST_RESERVE = 2 << 30
_WATCH_SECONDS = 0.05
_LONGEST_ERROR = 300


class DiskTooFull(VolumeError):
    pass


def can_reflink(folder: Path) -> bool:
    """Return whether files in the folder can share their blocks, as on XFS and btrfs."""
    try:
        with TemporaryFile(dir=folder) as source, TemporaryFile(dir=folder) as target:
            fcntl.ioctl(target, _FICLONE, source.fileno())
    except OSError:
        return False
    return True


async def copy(source: Path, target: Path, *, link: bool = False) -> None:
    """Create `target` as a copy of the folder `source`, by reflinks if possible. With `link`, create hard links."""
    how = "--link" if link else "--reflink=auto"
    _, error = await programs.run("cp", "--archive", how, "--no-target-directory", source, target)
    if error:
        raise VolumeError(f"cannot copy the files: {shortened(printable(error), _LONGEST_ERROR)}")


async def size_of(folder: Path) -> int:
    """Return the bytes that the folder takes on disk; 0 if it does not exist."""
    return await trees.disk_usage(folder) or 0


@asynccontextmanager
async def leaving_space(folder: Path, needed: int) -> AsyncIterator[None]:
    """Keep a tenth of the folder's filesystem free for the containers, but at most 2 GiB.

    Raise DiskTooFull at once if `needed` bytes do not fit. Cancel the block and raise it if the space runs out later.
    """
    usage = shutil.disk_usage(folder)
    reserve = min(usage.total // 10, _LARGEST_RESERVE)
    if usage.free < needed + reserve:
        start = f"the copy needs {format_size(needed)}, and " if needed else ""
        raise DiskTooFull(
            f"{start}{format_size(reserve)} must stay free for the containers, but the node's disk has "
            f"{format_size(usage.free)}: free space"
        )

    async def watch(limit: asyncio.Timeout) -> None:
        while shutil.disk_usage(folder).free >= reserve:  # noqa: ASYNC110
            await asyncio.sleep(_WATCH_SECONDS)
        limit.reschedule(0)

    try:
        async with asyncio.timeout(None) as limit:
            watching = asyncio.create_task(watch(limit))
            try:
                yield
            finally:
                watching.cancel()
    except TimeoutError:
        if not limit.expired():
            raise
        raise DiskTooFull(
            f"the copy was stopped, because the node's disk had less than {format_size(reserve)} left: free space"
        ) from None
