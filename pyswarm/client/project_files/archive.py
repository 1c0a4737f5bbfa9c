"""Reads a file or folder of a project as a tar archive."""

import hashlib
import json
import os
import stat
import sys
import tarfile
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from core.docker.file_versions import UPDATE_HEADER, Update
from core.docker.project_files import MAX_BYTES, MAX_ENTRIES, MAX_NAME, ROOT, USUAL_USER
from core.errors import FailedPrecondition, ResourceExhausted
from core.units import format_size

_CHUNK = 1 << 20

MountPoints = Mapping[PurePosixPath, bool | None]
"""Relative paths that other mounts hide. A value says whether that mount is a folder; None if this is unknown."""


class Entry(NamedTuple):
    """A file, folder or symbolic link."""

    name: PurePosixPath
    """Relative to the archive's root."""
    mode: int
    """With the type, like `st_mode`."""
    size: int = 0
    owner: tuple[int, int] = (0, 0)
    time: int = 0
    link: str = ""


class Tree(NamedTuple):
    """The list of a path's content. Its methods raise OSError, and FailedPrecondition if a file has changed."""

    root: Path
    entries: Sequence[Entry]
    """Sorted, so each folder comes before its content."""
    skipped: Sequence[PurePosixPath] = ()
    """Sockets, pipes and devices."""
    update: Update | None = None

    @property
    def size(self) -> int:
        return sum(entry.size for entry in self.entries)

    def portable(self) -> Tree:
        """Return the tree without what differs between two checkouts: times, owners, and the group's right to write.

        An entry that not everyone may read keeps its owner, because a container may run as that user.
        """
        return self._replace(entries=[_portable(entry) for entry in self.entries])

    def protected(self) -> Tree:
        """Return the tree in which only owners may write."""
        return self._replace(entries=[_protected(entry) for entry in self.entries])

    def has_world_writable_file(self) -> bool:
        return any(stat.S_ISREG(entry.mode) and entry.mode & stat.S_IWOTH for entry in self.entries)

    def with_mount_points(self, points: MountPoints) -> Tree:
        """Return the tree with an empty file or folder for each mount; no engine can add to a read-only folder."""
        entries = {entry.name: entry for entry in self.entries}
        for point, is_folder in sorted(points.items()):
            if is_folder is None and (self.root / point).exists():
                is_folder = (self.root / point).is_dir()
            parents = [entries[parent] for parent in point.parents if parent in entries]
            if is_folder is None or not all(stat.S_ISDIR(parent.mode) for parent in parents):
                continue
            for name in (point, *point.parents):
                mode = stat.S_IFDIR | 0o755 if is_folder or name != point else stat.S_IFREG | 0o644
                entries.setdefault(name, Entry(name, mode))
        return self._replace(entries=_in_order(entries.values()))

    def chunks(self) -> Iterator[bytes]:
        """Yield the archive."""
        pending = bytearray()
        for entry in self.entries:
            pending += _header(entry, None if entry.name.parts else self.update)
            for data in _content(self.root / entry.name, entry.size):
                pending += data
                if len(pending) >= _CHUNK:
                    yield bytes(pending)
                    pending.clear()
            pending += bytes(-entry.size % tarfile.BLOCKSIZE)
        yield bytes(pending) + bytes(2 * tarfile.BLOCKSIZE)

    def fingerprint(self) -> str:
        """Return a text that identifies the names and the content. It begins with `size` and a space."""
        plain = [Entry(item.name, stat.S_IFMT(item.mode), item.size, link=item.link) for item in self.entries]
        return f"{self.size} {measure(self._replace(entries=plain).chunks())[0]}"


def scan(
    root: Path, hidden: Iterable[PurePosixPath] = (), skips: Callable[[PurePosixPath], bool] = lambda name: False
) -> Tree:
    """List the file or folder `root` without the paths that are `hidden`, or that it `skips`.

    Only `root` itself is followed if it is a link. Raises OSError, and ResourceExhausted at a limit.
    """
    entries, skipped, size, left_out = [], [], 0, set(hidden)
    unread = [(PurePosixPath(), root.stat())]
    while unread:
        name, status = unread.pop()
        is_link, is_file = stat.S_ISLNK(status.st_mode), stat.S_ISREG(status.st_mode)
        if (name in left_out and not is_link) or skips(name):
            continue
        if stat.S_ISDIR(status.st_mode):
            with os.scandir(root / name) as children:
                unread += [(name / child.name, child.stat(follow_symlinks=False)) for child in children]
        elif not (is_file or is_link):
            skipped.append(name)
            continue
        link = os.readlink(root / name) if is_link else ""
        entries.append(
            Entry(name, status.st_mode, status.st_size * is_file, _owner(status), int(status.st_mtime), link)
        )
        size += entries[-1].size
        if size > MAX_BYTES or len(entries) > MAX_ENTRIES:
            limit = format_size(MAX_BYTES) if size > MAX_BYTES else f"{MAX_ENTRIES:,} files"
            raise ResourceExhausted(f"it has more than {limit}, the limit for one mount")
        if len(os.fsencode(ROOT / name)) > MAX_NAME:
            raise ResourceExhausted(f"the path {str(name)[:80]}... in it is too long")
    return Tree(root, _in_order(entries), sorted(skipped))


def empty_folder(root: Path) -> Tree:
    """Return the folder that Compose creates for a missing path."""
    return Tree(root, [Entry(PurePosixPath(), stat.S_IFDIR | 0o755)])


def folder_with(file: Path) -> Tree:
    """Return a folder that contains only this file, made `portable`. Raises the errors of `scan`."""
    folder = empty_folder(file.parent)
    (entry,) = scan(file).portable().entries
    return folder._replace(entries=[*folder.entries, entry._replace(name=PurePosixPath(file.name))])


def measure(chunks: Iterable[bytes]) -> tuple[str, int]:
    """Return the digest and the size."""
    content, size = hashlib.sha256(), 0
    for chunk in chunks:
        content.update(chunk)
        size += len(chunk)
    return f"sha256:{content.hexdigest()}", size


def _in_order(entries: Iterable[Entry]) -> list[Entry]:
    """Sort by the parts of the names. The order of paths themselves differs between versions of Python."""
    return sorted(entries, key=lambda entry: entry.name.parts)


def _owner(status: os.stat_result) -> tuple[int, int]:
    if sys.platform == "darwin" and status.st_uid == os.getuid():  # no image knows the ids of macOS
        return USUAL_USER, USUAL_USER
    return status.st_uid, status.st_gid


def _portable(entry: Entry) -> Entry:
    if entry.link:
        return Entry(entry.name, stat.S_IFLNK | 0o777, link=entry.link)
    mode = entry.mode & ~(stat.S_ISUID | stat.S_ISGID | (0 if entry.mode & stat.S_IWOTH else stat.S_IWGRP))
    is_private = (mode >> 6 | mode >> 3) & ~mode & (stat.S_IROTH | stat.S_IXOTH)
    return Entry(entry.name, mode, entry.size, entry.owner if is_private else (0, 0))


def _protected(entry: Entry) -> Entry:
    if entry.link:
        return entry
    return entry._replace(mode=entry.mode & ~(stat.S_IWGRP | stat.S_IWOTH))


def _header(entry: Entry, update: Update | None) -> bytes:
    info = tarfile.TarInfo(_text(ROOT / entry.name))
    info.type = tarfile.SYMTYPE if entry.link else tarfile.DIRTYPE if stat.S_ISDIR(entry.mode) else tarfile.REGTYPE
    info.mode, info.size, info.mtime = stat.S_IMODE(entry.mode), entry.size, entry.time
    info.uid, info.gid = entry.owner
    info.linkname = _text(entry.link)
    if update is not None:
        info.pax_headers = {UPDATE_HEADER: json.dumps(update._asdict(), sort_keys=True)}
    return info.tobuf(tarfile.PAX_FORMAT, "utf-8", "surrogateescape")


def _text(path: PurePosixPath | str) -> str:
    """Return a name whose UTF-8 has the bytes of the name on disk, whatever the locale is."""
    return os.fsencode(path).decode("utf-8", "surrogateescape")


def _content(path: Path, size: int) -> Iterator[bytes]:
    if not size:
        return
    with path.open("rb") as file:
        while size > 0 and (data := file.read(_CHUNK)):
            size -= len(data)
            if size >= 0:
                yield data
        if size or file.read(1):
            raise FailedPrecondition(f"{path} changed while it was read; stop what writes to it, and try again")
