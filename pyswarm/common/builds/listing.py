"""The form in which a build's folder travels to a node: a listing of its entries, and the data of its files.

Both are cut into pieces, which are named after their digests. The listing has one JSON array on each line. The data is
the files' contents in the order of the listing.
"""

import json
import os
import stat
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from core.errors import InvalidArgument

MAX_SIZE = 2 << 30
"""The maximum size of the files in a folder, in bytes."""
MAX_ENTRIES = 200_000


class Entry(NamedTuple):
    """A folder, regular file or symbolic link. It follows its parent in a listing."""

    path: str
    mode: int
    """With the bits of the type."""
    size: int
    """0 unless it is a regular file."""
    target: str
    """Empty unless it is a symbolic link."""
    mtime: int
    """Nanoseconds since the epoch."""

    def line(self) -> bytes:
        return json.dumps(self, separators=(",", ":")).encode() + b"\n"


def parse_listing(text: bytes) -> list[Entry]:
    """Raise InvalidArgument if the listing is malformed or too large, or if an entry could lead out of the folder."""
    entries, folders, paths = [], {""}, set()
    for line in text.splitlines():
        try:
            entry = Entry(*json.loads(line))
        except ValueError, TypeError, RecursionError:
            raise InvalidArgument("the listing of the build's folder is malformed") from None
        if [type(value) for value in entry] != [str, int, int, str, int] or entry.size < 0:
            raise InvalidArgument("the listing of the build's folder is malformed")
        parent, _, name = entry.path.rpartition("/")
        if parent not in folders or name in ("", ".", "..") or entry.path.startswith("/") or entry.path in paths:
            raise InvalidArgument(f"the build's folder has the invalid path {entry.path[:200]!r}")
        if stat.S_ISDIR(entry.mode):
            folders.add(entry.path)
        paths.add(entry.path)
        entries.append(entry)
    if len(entries) > MAX_ENTRIES or sum(entry.size for entry in entries) > MAX_SIZE:
        raise InvalidArgument("the build's folder is too large")
    return entries


def write_folder(folder: Path, entries: list[Entry], data: Iterable[bytes]) -> None:
    """Create `folder` with the entries that `parse_listing` has returned. Raises InvalidArgument and OSError."""
    reader = _Reader(iter(data))
    folder.mkdir(parents=True)
    try:
        for entry in entries:
            path = folder / entry.path
            if stat.S_ISDIR(entry.mode):
                path.mkdir()
            elif stat.S_ISLNK(entry.mode):
                path.symlink_to(entry.target)
            else:
                with path.open("xb") as file:
                    file.writelines(reader.take(entry.size))
        for entry in reversed(entries):  # a new entry changes the time of its parent
            if not stat.S_ISLNK(entry.mode):
                (folder / entry.path).chmod(stat.S_IMODE(entry.mode))
            os.utime(folder / entry.path, ns=(entry.mtime, entry.mtime), follow_symlinks=False)
    except ValueError, OverflowError:
        raise InvalidArgument("the listing of the build's folder is malformed") from None
    if reader.has_more():
        raise InvalidArgument("the build's folder has more data than its listing states")


class _Reader:
    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks = filter(None, chunks)
        self._rest = memoryview(b"")

    def has_more(self) -> bool:
        self._rest = self._rest or memoryview(next(self._chunks, b""))
        return bool(self._rest)

    def take(self, size: int) -> Iterator[memoryview]:
        while size:
            if not self.has_more():
                raise InvalidArgument("the build's folder has less data than its listing states")
            part, self._rest = self._rest[:size], self._rest[size:]
            size -= len(part)
            yield part
