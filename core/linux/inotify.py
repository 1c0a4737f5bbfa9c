"""Reports new entries of folders."""

import os
from contextlib import suppress
from pathlib import Path

from core import libc

_IN_CREATE = 0x100
_BUFFER = 1 << 16


class NewEntries:
    """`descriptor` becomes readable when a watched folder gets an entry. It is -1 if the kernel's limit is reached."""

    def __init__(self) -> None:
        self.descriptor = -1
        with suppress(OSError):
            self.descriptor = libc.call("inotify_init1", os.O_NONBLOCK | os.O_CLOEXEC)

    def watch(self, folder: Path) -> None:
        """Do nothing if the folder is missing, or is watched already."""
        with suppress(OSError):
            libc.call("inotify_add_watch", self.descriptor, folder, _IN_CREATE)

    def take(self) -> bool:
        """Return whether there were new entries since the last call."""
        with suppress(OSError):
            return bool(os.read(self.descriptor, _BUFFER))
        return False

    def close(self) -> None:
        with suppress(OSError):
            os.close(self.descriptor)
