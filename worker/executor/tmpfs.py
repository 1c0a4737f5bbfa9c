"""Mounts tmpfs file systems. Every call needs root and may raise OSError."""

import errno
import os
from pathlib import Path

from core.linux import mounts


def mount(folder: Path, size: int, files: int) -> None:
    """Mount a tmpfs that only root can enter, for `files` files with `size` bytes in total.

    Since Linux 6.4, its contents are never swapped out.
    """
    options = f"mode=0700,size={size},nr_inodes={files + 1}"
    try:
        _mount(folder, 0, f"{options},noswap")
    except OSError as error:
        if error.errno != errno.EINVAL:  # older kernels do not support `noswap`
            raise
        _mount(folder, 0, options)


def make_read_only(folder: Path) -> None:
    _mount(folder, mounts.REMOUNT | mounts.READ_ONLY, "")


def is_read_only(folder: Path) -> bool:
    return bool(os.statvfs(folder).f_flag & os.ST_RDONLY)


def _mount(folder: Path, flags: int, options: str) -> None:
    mounts.mount("tmpfs", folder, "tmpfs", mounts.NO_SUID_DEV_EXEC | flags, options)
