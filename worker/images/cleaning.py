"""Deletes the images and the build cache that pyswarm has put on this node, when their disk is short of space."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from pathlib import Path

from core.linux.filesystems import space_of
from core.logs import logger
from worker.images.local import LocalImages
from worker.task_errors import TaskError, TemporaryError

SHORT, ENOUGH = 0.75, 0.7
"""The used shares of a disk at which the clean-up begins and ends. Both are below that of a finding."""
CHECK_SECONDS = 10.0
PIECE_IN_USE_SECONDS = 600
"""A client may still want to build from a piece of a context that it has sent or asked for within this time."""
_LONGEST_PAUSE = 600.0
_RESPONSE_SECONDS = 30.0

log = logger("worker.images")


def is_short(path: Path, share: float = SHORT) -> bool:
    """Return whether the path's disk is fuller than `share`; false if the path does not exist."""
    with suppress(OSError):
        return space_of(path).share > share
    return False


class Cleaner:
    """`folder` returns a folder on the images' disk. `ask` asks the leader for the names of the needed images.

    `blobs` is the folder of the cluster's images. The request also lets the leader delete old builds there.
    `pieces`, on the same disk, has the files of the contexts of builds.
    """

    def __init__(
        self,
        images: LocalImages,
        folder: Callable[[], Awaitable[Path]],
        blobs: Path,
        pieces: Path,
        ask: Callable[[], Awaitable[Collection[str]]],
    ) -> None:
        self._images = images
        self._folder = folder
        self._blobs = blobs
        self._pieces = pieces
        self._ask = ask
        self._pause = CHECK_SECONDS
        self._wake = asyncio.Event()

    def check_now(self) -> None:
        self._wake.set()

    async def run(self) -> None:
        """Run until cancelled. While other data keeps the disk short of space, try less and less often."""
        folder = None
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(self._pause):
                    await self._wake.wait()
            self._wake.clear()
            try:
                if is_short(self._pieces):
                    await asyncio.to_thread(self._delete_pieces)
                folder = folder or await self._folder()
                if is_short(folder) or is_short(self._blobs):
                    await self.clean(folder)
            except (TaskError, TemporaryError, OSError) as error:  # a leader's silence is a TimeoutError
                log.info("the clean-up of images was interrupted", reason=str(error) or "no leader has responded")
            is_futile = is_short(self._blobs) or (folder is not None and is_short(folder))
            self._pause = min(2 * self._pause, _LONGEST_PAUSE) if is_futile else CHECK_SECONDS

    def _delete_pieces(self) -> None:
        for piece in self._pieces.glob("*"):
            with suppress(FileNotFoundError):
                if piece.stat().st_mtime < time.time() - PIECE_IN_USE_SECONDS:
                    piece.unlink()

    async def clean(self, folder: Path) -> None:
        """Delete what is unused and not needed, oldest first, until the folder's disk has enough space."""
        unused = await self._images.unused()  # first, so that the response covers every image in the list
        async with asyncio.timeout(_RESPONSE_SECONDS):
            names = await self._ask()
        needed = {image.id for name in (names if unused else ()) if (image := await self._images.find(name))}
        for item in sorted(item for item in unused if item.id not in needed):
            if not is_short(folder, ENOUGH):
                return
            log.info("deleting an unused image or a build's cache, because the disk is short of space", id=item.id)
            await self._images.delete(item.id)
