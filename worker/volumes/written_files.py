"""Finds out whether a program has written files to a volume. All functions block."""

import os
from collections.abc import Collection
from fnmatch import fnmatch
from pathlib import Path
from typing import NamedTuple

from core.known_software import CACHE_NAMES


class Since(NamedTuple):
    """The times (ns) that no file of the image has reached."""

    modified: int
    changed: int
    """`cp -p` and `tar` set a file's modification time back, but not the time of its last change."""


def has_files(folder: Path, since: Since | None = None, ignored: Collection[str] = ()) -> bool:
    """Return whether the folder has a regular file outside of caches; with `since`, one that was written later.

    `ignored` has patterns of file names. Symbolic links are not followed. The search ends at the first such file.
    """
    unread = [str(folder)]
    while unread:
        try:
            with os.scandir(unread.pop()) as entries:
                for entry in entries:
                    if entry.is_dir(follow_symlinks=False) and entry.name not in CACHE_NAMES:
                        unread.append(entry.path)
                    elif _is_file(entry, since) and not any(fnmatch(entry.name, name) for name in ignored):
                        return True
        except FileNotFoundError, NotADirectoryError:  # the program has removed it meanwhile
            continue
    return False


def _is_file(entry: os.DirEntry[str], since: Since | None) -> bool:
    if not entry.is_file(follow_symlinks=False):
        return False
    if since is None:
        return True
    status = entry.stat(follow_symlinks=False)
    return status.st_mtime_ns >= since.modified or status.st_ctime_ns > since.changed
