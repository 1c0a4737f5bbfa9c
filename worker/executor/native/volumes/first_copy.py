"""Gives an empty volume the files that the image has at the mount's target, with their owners and modes.

A running container can have the same empty folder, and could redirect a copy with links. So the files are copied beside
the volume, and then renamed into it. After a crash, the next task completes the renaming.
"""

import asyncio
import os
import stat
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from core.files import move_file, sync_folder
from core.linux.inside_root import opened_inside
from worker import programs
from worker.threads import in_own_thread
from worker.volumes import trees
from worker.volumes.interfaces import VolumeError

_PARTIAL = "first-copy.partial"


async def fill(destination: int, rootfs: Path, target: str, beside: Path | None) -> None:
    """Fill the open folder `destination` if it is empty. Raises VolumeError and OSError.

    `beside` is a private folder on the same mount. If it is None, copy directly: no container may have the volume.
    """
    folder = _path(destination)
    complete = beside and beside / f"first-copy.{os.fstat(destination).st_ino}"
    with _source(rootfs, target) as source:
        if await in_own_thread(_prepare, folder, source, complete) and source is not None:
            if complete is None:
                await _copy(source, folder)
                return
            partial = complete.with_name(_PARTIAL)
            await trees.delete(partial)
            try:
                await _copy(source, partial)
                await trees.sync_filesystem(partial)
            except VolumeError:
                await trees.delete(partial)
                raise
            await asyncio.to_thread(move_file, partial, complete)
            await asyncio.to_thread(_move_in, complete, folder)


@contextmanager
def _source(rootfs: Path, target: str) -> Iterator[Path | None]:
    """Yield the image's folder at `target`, or None. Its links are resolved inside the root."""
    with ExitStack() as opened:
        source = None
        with suppress(FileNotFoundError, NotADirectoryError):
            source = _path(opened.enter_context(opened_inside(rootfs, target, os.O_PATH | os.O_DIRECTORY)))
        yield source


def _prepare(folder: Path, source: Path | None, complete: Path | None) -> bool:
    """Do all that needs no other process. Return whether files must be copied."""
    if complete is not None and complete.exists():
        _move_in(complete, folder)
    if source is None or not folder.is_dir() or not _is_empty(folder):
        return False
    if _is_empty(source):
        _copy_owner_and_mode(source, folder)
        return False
    return True


async def _copy(source: Path, folder: Path) -> None:
    _, error = await programs.run(
        "cp", "--archive", "--reflink=auto", "--no-target-directory", f"{source}/.", _dot(folder)
    )
    if error:
        reason = error.rpartition(": ")[2]  # the paths in /proc mean nothing to a user
        raise VolumeError(f"cannot copy the image's files into it: {reason}; the mount option nocopy omits this copy")


def _move_in(complete: Path, folder: Path) -> None:
    _copy_owner_and_mode(complete, folder)
    for name in os.listdir(complete):
        if not os.path.lexists(folder / name):  # else a running container has just created it
            (complete / name).rename(folder / name)
    sync_folder(folder)
    move_file(complete, partial := complete.with_name(_PARTIAL))
    with suppress(OSError):  # the next copy or the volume's removal deletes what is left
        partial.rmdir()


def _copy_owner_and_mode(source: Path, folder: Path) -> None:
    wanted, found = source.stat(), folder.stat()
    if (wanted.st_uid, wanted.st_gid, wanted.st_mode) != (found.st_uid, found.st_gid, found.st_mode):
        os.chown(folder, wanted.st_uid, wanted.st_gid)
        folder.chmod(stat.S_IMODE(wanted.st_mode))


def _is_empty(folder: Path) -> bool:
    with os.scandir(folder) as entries:
        return next(entries, None) is None


def _dot(folder: Path) -> str:
    """Return a name that makes `cp` follow the link of an open folder."""
    return f"{folder}/." if folder.is_symlink() else str(folder)


def _path(descriptor: int) -> Path:
    """Return a path of an open file that a child process can use too."""
    return Path(f"/proc/{os.getpid()}/fd/{descriptor}")
