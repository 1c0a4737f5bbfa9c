"""Tells which processes and programs a running container has."""

import ctypes
import os
import stat
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

_OPENAT2 = 437
"""The number of the system call openat2(2), which the C library does not offer."""
_NO_MAGIC_LINKS, _IN_ROOT = 0x02, 0x10
_libc = ctypes.CDLL(None, use_errno=True)


def is_in_container(process: int, container_id: str) -> bool:
    """Return whether the process runs in the container.

    Return False if the process has ended, or if its id is from another PID namespace, such as the engine's.
    """
    with suppress(OSError):
        return container_id in Path(f"/proc/{process}/cgroup").read_text()
    return False


def has_programs(process: int, paths: Iterable[str]) -> bool:
    """Return whether the container of `process` has programs at all `paths`. Links are followed only inside it.

    Return False if this is unknown, as on Linux before 5.6.
    """
    try:
        root = os.open(f"/proc/{process}/root", os.O_PATH | os.O_CLOEXEC)
    except OSError:
        return False
    try:
        return all(_is_program(root, path) for path in paths)
    finally:
        os.close(root)


def _is_program(root: int, path: str) -> bool:
    how = (ctypes.c_uint64 * 3)(os.O_PATH | os.O_CLOEXEC, 0, _IN_ROOT | _NO_MAGIC_LINKS)
    file = _libc.syscall(_OPENAT2, root, os.fsencode(path), how, ctypes.c_size_t(ctypes.sizeof(how)))
    if file < 0:
        return False
    try:
        mode = os.fstat(file).st_mode
    finally:
        os.close(file)
    return stat.S_ISREG(mode) and bool(mode & 0o111)
