"""Opens paths as a container sees them: `..` and symbolic links never lead outside its root.

The kernel resolves each path in one step, so this is also safe while the container changes its files. It needs
Linux 5.6. All functions block, and raise OSError.
"""

import errno
import os
import stat
import struct
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

from core import libc

_OPENAT2 = 437
"""The number of the system call openat2(2), which the C library does not offer."""
_NO_MAGIC_LINKS, _IN_ROOT = 0x02, 0x10
_ATTEMPTS = 100


@contextmanager
def opened_inside(root: Path, path: str, flags: int = os.O_PATH) -> Iterator[int]:
    """Yield a descriptor of `path`. With the default flags, opening a device or a FIFO has no effect."""
    folder = os.open(root, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        descriptor = _open(folder, path, flags)
    finally:
        os.close(folder)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def read_inside(root: Path, path: str, limit: int) -> bytes:
    """Return the content of a regular file with at most `limit` bytes."""
    with opened_inside(root, path) as descriptor:
        if not stat.S_ISREG(os.fstat(descriptor).st_mode):
            raise OSError(errno.EINVAL, "not a regular file", path)
        with Path(f"/proc/self/fd/{descriptor}").open("rb") as file:
            content = file.read(limit + 1)
    if len(content) > limit:
        raise OSError(errno.EFBIG, f"larger than {limit} bytes", path)
    return content


def _open(root: int, path: str, flags: int) -> int:
    how = struct.pack("3Q", flags | os.O_CLOEXEC, 0, _IN_ROOT | _NO_MAGIC_LINKS)
    attempt = partial(libc.call, "syscall", _OPENAT2, root, path, how, len(how), path=path)
    for _ in range(_ATTEMPTS - 1):
        # Any mount or rename on the host makes the kernel give up on a path with `..`.
        with suppress(BlockingIOError):
            return attempt()
    return attempt()
