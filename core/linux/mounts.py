"""Mounts and unmounts file systems. Each function needs root, blocks, and raises OSError."""

import errno
from pathlib import Path

from core import libc

# The flags of mount(2).
READ_ONLY = 1 << 0
NO_SUID_DEV_EXEC = 1 << 1 | 1 << 2 | 1 << 3
NO_DEVICES = 1 << 2
REMOUNT = 1 << 5
BIND = 1 << 12
RECURSIVE = 1 << 14

# The flags of umount2(2).
_DETACH = 2
_NO_FOLLOW = 8


def mount(source: str | Path, target: Path, kind: str = "", flags: int = 0, options: str = "") -> None:
    libc.call("mount", source, target, kind, flags, options, path=target)


def unmount(target: Path) -> None:
    """Unmount `target` and all mounts below it at once, if it is a mount.

    Files that are open, or also mounted in a container, stay usable.
    """
    try:
        libc.call("umount2", target, _DETACH | _NO_FOLLOW, path=target)
    except OSError as error:
        # `Path.is_mount` cannot tell this beforehand: it misses a bind mount within one file system.
        if error.errno not in (errno.EINVAL, errno.ENOENT):
            raise
