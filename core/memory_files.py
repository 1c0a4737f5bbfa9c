"""Creates files that exist only in memory. Works only on Linux."""

import os
from collections.abc import Iterator
from contextlib import contextmanager

from core import libc

_CLOSE_ON_EXEC = 1


def create_memory_file(label: str) -> int:
    """Return the descriptor of an empty file that has no path, and that programs do not inherit. Raises OSError.

    `label` appears only in /proc. Builds of Python for an old C library, such as conda's, lack `os.memfd_create`.
    """
    return libc.call("memfd_create", label, _CLOSE_ON_EXEC)


@contextmanager
def file_in_memory(name: str, content: bytes) -> Iterator[str]:
    """Yield the path of a private file that reaches no disk. It also serves programs that inherit no descriptors."""
    with os.fdopen(create_memory_file(name), "wb", buffering=0) as file:
        os.fchmod(file.fileno(), 0o600)
        file.write(content)
        yield f"/proc/{os.getpid()}/fd/{file.fileno()}"
