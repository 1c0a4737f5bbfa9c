"""System calls on files and filesystems that Python lacks."""

import os
import struct
from pathlib import Path

from core import libc

_KEEP_SIZE = 1
_PUNCH_HOLE = 2
"""Flags of fallocate(2)."""
_STATFS = struct.Struct("L248x")
"""Larger than `struct statfs`, whose first field is the type."""


def reserve(descriptor: int, size: int) -> bool:
    """Allocate the first `size` bytes of a file without changing its length. Return whether this has worked."""
    return _allocate(descriptor, _KEEP_SIZE, 0, size)


def punch_hole(descriptor: int, offset: int, size: int) -> bool:
    """Free a part of a file, which then reads as zeros. Return whether this has worked."""
    return _allocate(descriptor, _KEEP_SIZE | _PUNCH_HOLE, offset, size)


def _allocate(descriptor: int, flags: int, offset: int, size: int) -> bool:
    try:
        libc.call("fallocate", descriptor, flags, offset, size)
    except OSError:
        return False
    return True


def sync_filesystem(folder: Path) -> None:
    """Write all changes of the folder's filesystem to disk. Raises OSError."""
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        libc.call("syncfs", descriptor, path=folder)
    finally:
        os.close(descriptor)


def filesystem_number(path: Path) -> int:
    """Return the number that statfs(2) has for the type of the path's filesystem. Raises OSError."""
    status = bytearray(_STATFS.size)
    libc.call("statfs", path, status, path=path)
    return int(_STATFS.unpack(status)[0])
