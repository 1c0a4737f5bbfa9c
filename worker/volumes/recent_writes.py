"""Searches a volume for a recent write, at a cost that does not depend on its size."""

import os
import stat
import time
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path

MAX_ENTRIES = 5_000
_MAX_PER_FOLDER = 1_000
"""A folder of uploads must not use up the whole search."""
_TIME_LIMIT = 1.0
"""Seconds, for a slow disk."""


def has_write_since(folder: Path, since: int) -> bool:
    """Return whether a file or folder was modified since this time (ns). A new owner or mode does not count.

    Read only the entries nearest to the top, where programs keep their version, lock and journal.
    """
    deadline = time.monotonic() + _TIME_LIMIT
    for modified_at in islice(_modification_times(folder), MAX_ENTRIES):
        if since <= modified_at <= time.time_ns():
            return True
        if time.monotonic() > deadline:
            break
    return False


def _modification_times(folder: Path) -> Iterator[int]:
    """Yield the times breadth-first, without following links. Skip what cannot be read."""
    pending = deque([str(folder)])
    while pending:
        path = pending.popleft()
        with suppress(OSError):
            status = os.lstat(path)
            yield status.st_mtime_ns
            if stat.S_ISDIR(status.st_mode) and len(pending) < MAX_ENTRIES:
                with os.scandir(path) as entries:
                    pending.extend(entry.path for entry in islice(entries, _MAX_PER_FOLDER))
