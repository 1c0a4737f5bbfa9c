"""Reads the files of a project's path that a deployment compares with its volume. Databases are not among them."""

import os
import posixpath
import shlex
import stat
from collections.abc import Callable, Collection, Mapping
from functools import cached_property
from pathlib import Path, PurePath, PurePosixPath

from core.docker.file_versions import (
    DATABASE_MARKS,
    FOLDER,
    HEAD_SIZE,
    IGNORED_NAMES,
    is_data,
    key_of,
    version_of_file,
    version_of_link,
)
from core.docker.project_files import PLACEHOLDERS
from core.errors import ResourceExhausted
from pyswarm.client.project_files.archive import Entry, Tree, empty_folder, folder_with, scan
from pyswarm.client.project_files.layout import Use, is_shown
from pyswarm.client.project_files.tracking import ignored_paths, tracked_paths


class Sources:
    """The client's side of a volume. Its methods raise the errors of `scan`.

    `path` is the volume's folder, or its single file. `mounts` has the hidden paths of each of its mounts. `forced` are
    the absolute paths whose versions replace those that tasks have saved. All other paths are relative to `root`.
    """

    def __init__(
        self,
        path: Path,
        is_file: bool,
        mounts: Mapping[Use, Collection[PurePosixPath]],
        forced: Collection[PurePosixPath],
    ) -> None:
        self.root = path.parent if is_file else path
        self.is_file = is_file
        self.left_out: list[PurePosixPath] = []
        """The untracked paths that the last `read` has taken for the data of a program on this machine."""
        self._path, self._mounts, self._forced = path, mounts, forced

    @cached_property
    def _tracked(self) -> Collection[PurePosixPath] | None:
        return tracked_paths(self.root)

    def is_source(self, name: PurePosixPath) -> bool:
        """Return whether Git tracks the path. Without Git, all but binary files count."""
        return not self.is_binary(name) if self._tracked is None else name in self._tracked

    def is_binary(self, name: PurePosixPath) -> bool:
        return (self.root / name).is_file() and b"\0" in _head(self.root / name)

    def is_forced(self, name: PurePosixPath) -> bool:
        return any((self.root / name).is_relative_to(path) for path in self._forced)

    def read(self, holds_data: bool = False) -> Tree:
        """Return the files. A volume that `holds_data`, because only tasks have filled it, gets only source files."""
        self.left_out = []
        try:
            tree = self._scan(self._is_skipped)
        except ResourceExhausted:
            if self._tracked is None and not holds_data:
                raise
            return self._scan(self._is_untracked)
        if holds_data and (self._tracked is not None or any(self.is_binary(item.name) for item in tree.entries)):
            return self._scan(self._is_untracked)
        return tree

    def deleted(self, absent: Collection[PurePosixPath]) -> set[PurePosixPath]:
        """Return those of the paths that were deleted. A clone only lacks what Git ignores, and whole mounts."""
        mounts = {use: hidden for use, hidden in self._mounts.items() if _has_files(use.source)}
        shown = (name for name in absent if is_shown(PurePosixPath(self.root, name), mounts))
        missing = [name for name in shown if _is_missing(self.root / name)]
        return set(missing) - ignored_paths(self.root, missing)

    def copy_command(self, name: PurePosixPath) -> str:
        """Return the command that fetches a file from a task."""
        path = self.root / name
        use = next((use for use in self._mounts if path.is_relative_to(use.source)), next(iter(self._mounts)))
        target = posixpath.normpath(use.target / os.path.relpath(path, use.source))
        return f"pyswarm cp {shlex.quote(f'{use.service}:{target}')} FILE"

    def _scan(self, skips: Callable[[PurePosixPath], bool]) -> Tree:
        name = PurePosixPath(self._path.name if self.is_file else "")
        if not os.path.exists(self._path) or skips(name):
            return empty_folder(self.root)
        return folder_with(self._path) if self.is_file else scan(self.root, skips=skips)

    def _is_skipped(self, name: PurePosixPath) -> bool:
        path = self.root / name
        if name.name in IGNORED_NAMES or not is_shown(PurePosixPath(path), self._mounts):
            return True
        if path.is_symlink() and path != self._path:
            return False
        try:
            if path.is_dir():
                return not DATABASE_MARKS.isdisjoint(os.listdir(path))
            return path.is_file() and is_data_file(path)
        except PermissionError:  # a container has written it
            if self._tracked is not None and name.name and name in self._tracked:
                raise
            return True

    def _is_untracked(self, name: PurePosixPath) -> bool:
        if self._is_skipped(name):
            return True
        is_wanted = self.is_forced(name) or any(path.is_relative_to(self.root / name) for path in self._forced)
        if is_wanted or not name.name or name in (self._tracked or ()):
            return False
        if _has_files(self.root / name) or (os.path.isfile(self.root / name) and os.path.getsize(self.root / name)):
            self.left_out.append(name)
        return True


def versions_of(tree: Tree) -> dict[str, str]:
    """Return the versions of the tree's entries by their keys, without its root. Raises OSError."""
    return {key_of(os.fsencode(entry.name)): _version_of(tree.root, entry) for entry in tree.entries[1:]}


def _version_of(root: Path, entry: Entry) -> str:
    if entry.link:
        return version_of_link(os.fsencode(entry.link))
    if stat.S_ISDIR(entry.mode):
        return FOLDER
    with (root / entry.name).open("rb") as file:
        return version_of_file(entry.name.name, file, entry.mode)


def is_data_file(path: Path) -> bool:
    """Return whether the file is a database or a log. Raises OSError."""
    return is_data(path.name, _head(path))


def is_empty(folder: str | PurePath) -> bool:
    try:
        with os.scandir(folder) as entries:
            return all(entry.name in PLACEHOLDERS for entry in entries)
    except PermissionError:  # a database has written it
        return False


def _has_files(path: PurePath) -> bool:
    return os.path.isdir(path) and not is_empty(path)


def _is_missing(path: Path) -> bool:
    try:
        path.lstat()
    except OSError as error:
        return not isinstance(error, PermissionError)
    return False


def _head(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(HEAD_SIZE)
