"""System calls that Python lacks. Each may raise OSError."""

import ctypes
import errno
import os
from pathlib import Path

_BIND = 4096
_DETACH = 2
_libc = ctypes.CDLL(None, use_errno=True)


def sync_filesystem(folder: Path) -> None:
    descriptor = os.open(folder, os.O_RDONLY | os.O_CLOEXEC)
    try:
        _check(_libc.syncfs(descriptor), folder)
    finally:
        os.close(descriptor)


def bind(descriptor: int, place: Path) -> None:
    """Mount an open file or folder at `place`."""
    source = f"/proc/self/fd/{descriptor}".encode()
    _check(_libc.mount(source, os.fsencode(place), None, ctypes.c_ulong(_BIND), None), place)


def unbind(place: Path) -> None:
    """Unmount `place` if it is a mount. `Path.is_mount` does not notice a bind mount within one file system."""
    if _libc.umount2(os.fsencode(place), _DETACH) and ctypes.get_errno() not in (errno.EINVAL, errno.ENOENT):
        _check(-1, place)


def _check(result: int, path: Path) -> None:
    if result:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number), str(path))
