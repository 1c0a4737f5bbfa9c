"""Mounts and unmounts file systems, among them a container's root. Each function blocks, and may raise OSError."""

import ctypes
import errno
import os
import shutil
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from core.model import Mount
from worker.task_errors import TaskError

NO_SUID_DEV_EXEC = 2 | 4 | 8
"""Flags for `mount`."""
_DETACH = 2
_NO_FOLLOW = 8
_libc = ctypes.CDLL(None, use_errno=True)


def mount(source: str | Path, target: Path, kind: str = "", flags: int = 0, options: str = "") -> None:
    if _libc.mount(os.fsencode(source), os.fsencode(target), kind.encode(), ctypes.c_ulong(flags), options.encode()):
        raise _error(target)


def unmount(target: Path) -> None:
    """Unmount `target` and all mounts below it, if it is a mount."""
    failed = _libc.umount2(os.fsencode(target), _DETACH | _NO_FOLLOW)
    if failed and ctypes.get_errno() not in (errno.EINVAL, errno.ENOENT):
        raise _error(target)


def mount_overlay(layers: Sequence[Path], target: Path) -> None:
    """Mount the layers, of which the first is the highest. Changes go to new folders beside `target`."""
    upper, work = target.with_name("upper"), target.with_name("work")
    for folder in (upper, work):
        if folder.exists():  # from an interrupted start, in which no program of the task has run
            shutil.rmtree(folder)
        folder.mkdir()
    upper.chmod(0o755)  # the root has this mode, whatever the daemon's umask is
    with ExitStack() as opened:

        def short(folder: Path) -> str:
            """Return a name without commas and colons, of which 127 fit into the kernel's limit for options."""
            descriptor = os.open(folder, os.O_PATH | os.O_DIRECTORY)
            opened.callback(os.close, descriptor)
            return f"/proc/self/fd/{descriptor}"

        # Without `volatile`, each unmount syncs the whole disk. No task runs again after a crash of its host.
        folders = f"lowerdir={':'.join(map(short, layers))},upperdir={short(upper)},workdir={short(work)}"
        mount("overlay", target, "overlay", options=f"index=off,volatile,{folders}")


def require_source(bind: Mount) -> None:
    """Raise TaskError if the source of a bind mount is missing, unless the mount asks for its creation."""
    if not (bind.bind and bind.bind.create_mountpoint) and not Path(bind.source).exists():
        raise TaskError(f'invalid mount config for type "bind": bind source path does not exist: {bind.source}')


def _error(path: Path) -> OSError:
    number = ctypes.get_errno()
    return OSError(number, os.strerror(number), str(path))
