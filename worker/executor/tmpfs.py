"""Mounts and unmounts tmpfs file systems with system calls. Every call needs root and may raise OSError."""

import ctypes
import errno
import os
from pathlib import Path

_NOSUID, _NODEV, _NOEXEC, _READ_ONLY, _REMOUNT = 2, 4, 8, 1, 32
_FLAGS = _NOSUID | _NODEV | _NOEXEC
_DETACH = 2
_libc = ctypes.CDLL(None, use_errno=True)


def mount(folder: Path, size: int, files: int) -> None:
    """Mount a tmpfs that only root can enter, for `files` files with `size` bytes in total.

    Since Linux 6.4, its contents are never swapped out.
    """
    options = f"mode=0700,size={size},nr_inodes={files + 1}"
    try:
        _mount(folder, _FLAGS, f"{options},noswap")
    except OSError as error:
        if error.errno != errno.EINVAL:  # older kernels do not support `noswap`
            raise
        _mount(folder, _FLAGS, options)


def make_read_only(folder: Path) -> None:
    _mount(folder, _FLAGS | _REMOUNT | _READ_ONLY, "")


def is_read_only(folder: Path) -> bool:
    return bool(os.statvfs(folder).f_flag & os.ST_RDONLY)


def unmount(folder: Path) -> None:
    """Unmount `folder` at once. Files that are open, or also mounted in a container, stay usable."""
    if _libc.umount2(os.fsencode(folder), _DETACH):
        raise _failure(folder)


def _mount(folder: Path, flags: int, options: str) -> None:
    if _libc.mount(b"tmpfs", os.fsencode(folder), b"tmpfs", ctypes.c_ulong(flags), options.encode()):
        raise _failure(folder)


def _failure(folder: Path) -> OSError:
    number = ctypes.get_errno()
    return OSError(number, os.strerror(number), str(folder))
