"""Asks Git which files of a project's folder are source files."""

import os
import subprocess
from collections.abc import Collection
from pathlib import Path, PurePosixPath

_GIT_SECONDS = 30


def tracked_paths(folder: Path) -> set[PurePosixPath] | None:
    """Return the relative paths that Git tracks, with their folders; None if the folder is in no repository."""
    files = _listed(folder, "ls-files", "-z", "--recurse-submodules")
    return None if files is None else {path for file in files for path in (file, *file.parents)}


def ignored_paths(folder: Path, paths: Collection[PurePosixPath]) -> set[PurePosixPath]:
    """Return those of the relative paths that Git ignores. They need not exist."""
    names = b"".join(b"./" + os.fsencode(path) + b"\0" for path in paths)
    return set(_listed(folder, "check-ignore", "-z", "--stdin", given=names) or ()) if paths else set()


def _listed(folder: Path, *arguments: str, given: bytes = b"") -> list[PurePosixPath] | None:
    """Return the paths that Git prints; None if it fails or is missing."""
    command = ("git", "--no-optional-locks", *arguments)
    try:
        done = subprocess.run(command, cwd=folder, input=given, capture_output=True, timeout=_GIT_SECONDS, check=True)
    except OSError, subprocess.SubprocessError:
        return None
    return [PurePosixPath(os.fsdecode(name)) for name in done.stdout.split(b"\0") if name]
