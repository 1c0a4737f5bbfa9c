"""Copies a volume with rsync, in rounds that can be repeated and interrupted.

A child process does the work (worker.volumes.rsync_child). worker.volumes.rsync_files explains why no write is missed.
"""

import asyncio
import shutil
from collections.abc import Iterator
from contextlib import aclosing, contextmanager
from pathlib import Path

from core.errors import PyswarmError, ResourceExhausted
from core.model import VolumeJob
from worker.bulk import children
from worker.bulk.messages import Message
from worker.volumes.interfaces import VolumeError

CHILD = "worker.volumes.rsync_child"


class NoSpace(VolumeError):
    """The destination's disk is full."""


def check_installed() -> None:
    if shutil.which("rsync") is None:
        raise VolumeError("rsync is not installed on the node: install the package rsync there")


def source_id(job: VolumeJob) -> str:
    return f"{job.volume_id}/{job.generation}"


class Copier:
    """Copies a folder on this node. One child process runs all rounds, so the last one does not wait for its start."""

    def __init__(self, request: Message) -> None:
        self._orders: asyncio.Queue[Message] = asyncio.Queue()
        self._has_ended = asyncio.Event()
        self._child = asyncio.create_task(children.run(CHILD, request, {"next": self._next, "done": self._done}))
        self._child.add_done_callback(lambda _: self._has_ended.set())

    async def round(self, *, is_last: bool = False) -> None:
        """Make the copy equal to the source. Raises VolumeError and NoSpace.

        The source may change during a round, but not during one with `is_last`. Only such a round gives an exact copy.
        It does not wait for the disk.
        """
        if not self._child.done():
            self._has_ended.clear()
            self._orders.put_nowait({"is_last": is_last})
            await self._has_ended.wait()
        if self._child.done():  # the child ends by itself only after an error
            with volume_errors():
                self._child.result()

    async def aclose(self) -> None:
        self._child.cancel()
        await asyncio.gather(self._child, return_exceptions=True)

    async def _next(self, _: Message) -> Message:
        return await self._orders.get()

    async def _done(self, message: Message) -> Message:
        self._has_ended.set()
        return await self._next(message)


def copying(source: Path, folder: Path, source_id: str) -> aclosing[Copier]:
    """Return a context with a copier from `source` to the subfolder `data` of `folder`.

    The file `copied-files` in `folder` makes later rounds short; whoever else changes the copy must delete it.
    """
    check_installed()
    return aclosing(Copier({"role": "copy", "source": str(source), "source_id": source_id, "folder": str(folder)}))


@contextmanager
def volume_errors() -> Iterator[None]:
    """Convert the errors of a child process."""
    try:
        yield
    except ResourceExhausted as error:
        raise NoSpace(error.message) from None
    except PyswarmError as error:
        raise VolumeError(error.message) from None
