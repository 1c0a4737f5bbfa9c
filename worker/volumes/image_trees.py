"""Compares a volume with a tar archive of an image's folder, and adds the archive's files. All functions block.

Containers can change the volume meanwhile, so no symbolic link in it is followed.
"""

import copy
import hashlib
import os
import posixpath
import stat
import tarfile
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import IO, NamedTuple

from core.docker.tar_trees import unpack

Fingerprints = Mapping[str, str]
"""For the path of each file or link: a text that changes with its content."""

_CHUNK = 1 << 20
_NO_LINK = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK


class Destination(NamedTuple):
    """The folder that a container mounts."""

    data: Path
    """The volume's folder."""
    subpath: str = ""

    @contextmanager
    def opened(self, path: str = "") -> Iterator[int]:
        """Yield a descriptor of the folder `path`. Raises OSError."""
        with ExitStack() as stack:
            folder = os.open(self.data, os.O_RDONLY | os.O_DIRECTORY)
            stack.callback(os.close, folder)
            for part in filter(None, f"{self.subpath}/{path}".split("/")):
                folder = os.open(part, _NO_LINK | os.O_DIRECTORY, dir_fd=folder)
                stack.callback(os.close, folder)
            yield folder

    def is_empty(self) -> bool:
        try:
            with self.opened() as folder, os.scandir(folder) as entries:
                return next(entries, None) is None
        except FileNotFoundError:
            return True

    def has(self, path: str) -> bool:
        try:
            with self.opened(posixpath.dirname(path)) as folder:
                os.lstat(posixpath.basename(path), dir_fd=folder)
        except OSError:
            return False
        return True

    def matches(self, path: str, fingerprint: str) -> bool:
        name = posixpath.basename(path)
        try:
            with self.opened(posixpath.dirname(path)) as folder:
                status = os.lstat(name, dir_fd=folder)
                if stat.S_ISLNK(status.st_mode):
                    return fingerprint == _of_link(os.readlink(name, dir_fd=folder))
                if not stat.S_ISREG(status.st_mode) or not fingerprint.startswith(f"{status.st_size} "):
                    return False
                with open(os.open(name, _NO_LINK, dir_fd=folder), "rb") as file:
                    return fingerprint == _of_content(file, status.st_size)
        except OSError:
            return False


def differing(destination: Destination, wanted: Fingerprints) -> list[str]:
    """Return the paths that the destination lacks, or has with another content."""
    return sorted(path for path, fingerprint in wanted.items() if not destination.matches(path, fingerprint))


def fingerprints(file: IO[bytes]) -> Fingerprints:
    """Return the fingerprints of the archive in `file`. Raises TarError."""
    with _archive(file) as archive:
        return _fingerprints(archive, _entries(archive))


def add_files(file: IO[bytes], destination: Destination) -> None:
    """Write the files of the archive in `file` that differ, each atomically. Raises OSError and TarError.

    New names come first, so that a replaced page never refers to a missing asset. Existing folders keep their owners.
    """
    with _archive(file) as archive:
        entries = _entries(archive)
        paths = differing(destination, _fingerprints(archive, entries))
        folders = [path for path, entry in entries.items() if entry.isdir() and not destination.has(path)]
        new = {path for path in paths if not destination.has(path)}
        replaced = [path for path in paths if path not in new]
        with destination.opened() as folder:
            for group in ([*folders, *sorted(new)], replaced):
                unpack(archive, folder, keeps_owners=True, entries=[entries[path] for path in group])


def _archive(file: IO[bytes]) -> tarfile.TarFile:
    file.seek(0)
    return tarfile.open(fileobj=file, mode="r:")


def _entries(archive: tarfile.TarFile) -> dict[str, tarfile.TarInfo]:
    """Return the folders, files and symbolic links by their paths. A hard link becomes a copy of its file."""
    entries: dict[str, tarfile.TarInfo] = {}
    for entry in archive:
        path = _path(entry.name)
        if entry.islnk() and _path(entry.linkname) in entries:
            entries[path] = copy.copy(entries[_path(entry.linkname)])
            entries[path].name = path
        elif path and (entry.isdir() or entry.isreg() or entry.issym()):
            entries[path] = entry
    return entries


def _path(name: str) -> str:
    return posixpath.normpath(f"/{name}").lstrip("/")


def _fingerprints(archive: tarfile.TarFile, entries: Mapping[str, tarfile.TarInfo]) -> Fingerprints:
    found = {}
    for path, entry in entries.items():
        if entry.issym():
            found[path] = _of_link(entry.linkname)
        elif content := archive.extractfile(entry):
            found[path] = _of_content(content, entry.size)
    return found


def _of_link(target: str) -> str:
    return f"link {target}"


def _of_content(file: IO[bytes], size: int) -> str:
    digest = hashlib.sha256()
    for _ in range(0, size, _CHUNK):
        digest.update(file.read(_CHUNK))
    return f"{size} {digest.hexdigest()}"
