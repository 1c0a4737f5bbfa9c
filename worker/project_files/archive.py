"""Checks and unpacks the archive of a project's file or folder."""

import os
import shutil
import tarfile
import time
from pathlib import Path

from core.docker import tar_trees
from core.docker.project_files import MAX_BYTES, MAX_ENTRIES, MAX_NAME, ROOT
from core.units import format_size
from worker.task_errors import TaskError

_RESERVE = 256 << 20
"""The space that stays free, in bytes, because the Raft log may be on the same disk. At most 5 % of the disk."""


def unpack(archive: Path, folder: Path, root: tuple[int, int]) -> None:
    """Create `folder / ROOT` from the archive. `root` are the user id and group id of a container's root on the host.

    Entries without a time get the present time, so that caches notice a change. Raises OSError, and TaskError for an
    invalid archive. No entry is written through a link, or outside `folder`.
    """
    try:
        with tarfile.open(archive, "r:", encoding="utf-8") as tar:
            entries = _checked_entries(tar)
            _check_space(folder, sum(entry.size for entry in entries))
            for entry in entries:
                _adapt_to_node(entry, root)
            descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
            try:
                tar_trees.unpack(tar, descriptor, keeps_owners=True, entries=entries)
            finally:
                os.close(descriptor)
    except (tarfile.TarError, ValueError, OverflowError) as error:
        raise TaskError(f"the archive is invalid: {error}") from None


def _read_entries(tar: tarfile.TarFile) -> list[tarfile.TarInfo]:
    """Return the entries, with the root first. Raises ValueError as soon as a limit is exceeded."""
    entries = []
    size = 0
    for entry in tar:
        if len(_encoded(entry.name)) > MAX_NAME:
            raise ValueError(f"the path {entry.name[:200]!r} is too long")
        if not (entry.isreg() or entry.isdir() or entry.issym()) or min(entry.size, entry.uid, entry.gid) < 0:
            raise ValueError(f"{entry.name!r} is no file, folder or symbolic link")
        entries.append(entry)
        size += entry.size
        if size > MAX_BYTES or len(entries) > MAX_ENTRIES:
            raise ValueError(f"it has more than {format_size(MAX_BYTES)} or {MAX_ENTRIES} files")
    # With Python 3.12 or later, clients up to 0.4.0 put names such as `(auth)` before the root.
    return sorted(entries, key=lambda entry: entry.name != ROOT)


def _checked_entries(tar: tarfile.TarFile) -> list[tarfile.TarInfo]:
    """Return the entries. Each follows its folder, and has a name of its own. Raises ValueError."""
    entries: dict[str, tarfile.TarInfo] = {}
    for entry in _read_entries(tar):
        parent, _, name = entry.name.rpartition("/")
        if entries:
            is_placed = parent in entries and entries[parent].isdir() and name not in ("", ".", "..")
        else:
            is_placed = entry.name == ROOT and not entry.issym()
        if not is_placed or entry.name in entries:
            raise ValueError(f"the path {entry.name[:200]!r} is not allowed")
        entries[entry.name] = entry
    if not entries:
        raise ValueError("it is empty")
    return list(entries.values())


def _check_space(folder: Path, size: int) -> None:
    disk = shutil.disk_usage(folder)
    if disk.free - size < min(_RESERVE, disk.total // 20):
        raise TaskError(f"the node's disk has no room for {format_size(size)}; free some space")


def _encoded(name: str) -> bytes:
    """Return the bytes that a name had on the client, whatever the daemon's locale is."""
    return name.encode("utf-8", "surrogateescape")


def _adapt_to_node(entry: tarfile.TarInfo, root: tuple[int, int]) -> None:
    """Give the entry the names, the owner and the time that it must have on this node."""
    entry.name = os.fsdecode(_encoded(entry.name))
    entry.linkname = os.fsdecode(_encoded(entry.linkname))
    entry.uid += root[0]
    entry.gid += root[1]
    entry.mtime = entry.mtime or time.time()
