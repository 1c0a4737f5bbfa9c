"""Copies a volume with rsync, in rounds that can be repeated and interrupted.

A child process does the work (worker.volumes.rsync_child). worker.volumes.rsync_files explains why no write is missed.
"""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from core.errors import PyswarmError, ResourceExhausted
from core.model import VolumeJob
from worker.bulk import children
from worker.volumes.interfaces import VolumeError

CHILD = "worker.volumes.rsync_child"


class NoSpace(VolumeError):
    """The destination's disk is full."""


def check_installed() -> None:
    if shutil.which("rsync") is None:
        raise VolumeError("rsync is not installed on the node: install the package rsync there")


def source_id(job: VolumeJob) -> str:
    return f"{job.volume_id}/{job.generation}"


async def copy_round(source: Path, folder: Path, source_id: str, *, is_last: bool = False) -> None:
    """Make the subfolder `data` of `folder` equal to `source`. Raises VolumeError and NoSpace.

    `source` may change during a round, but not during one with `is_last`. Only such a round gives an exact copy. It
    does not wait for the disk. The file `copied-files` in `folder` makes later rounds short; whoever else changes the
    copy must delete it.
    """
    check_installed()
    request = {"role": "copy", "source": str(source), "source_id": source_id, "folder": str(folder), "is_last": is_last}
    with volume_errors():
        await children.run(CHILD, request, {})


@contextmanager
def volume_errors() -> Iterator[None]:
    """Convert the errors of a child process."""
    try:
        yield
    except ResourceExhausted as error:
        raise NoSpace(error.message) from None
    except PyswarmError as error:
        raise VolumeError(error.message) from None
