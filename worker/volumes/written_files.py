"""Finds out whether a program has written files to a volume. All functions block."""

import os
from collections.abc import Collection
from fnmatch import fnmatch
from pathlib import Path

from core.known_software import CACHE_NAMES


def has_files(folder: Path, since: int | None = None, ignored: Collection[str] = ()) -> bool:
    """Return whether the folder has a regular file outside of caches; with `since` (ns), one that was modified later.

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
        except (FileNotFoundError, NotADirectoryError):  # the program has removed it meanwhile
            continue
    return False


def _is_file(entry: os.DirEntry[str], since: int | None) -> bool:
    if not entry.is_file(follow_symlinks=False):
        return False
    return since is None or entry.stat(follow_symlinks=False).st_mtime_ns >= since
