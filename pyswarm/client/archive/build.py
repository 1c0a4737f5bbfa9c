"""Joins the interpreter, the libraries and pyswarm into a node's archive."""

import fcntl
import hashlib
import os
import platform
import sys
import tempfile
import threading
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from email import message_from_bytes
from functools import cache
from itertools import chain
from pathlib import Path

from core.errors import FailedPrecondition, Unavailable
from core.files import replace_private_file
from pyswarm.client.archive import elf
from pyswarm.client.archive.entries import END, Entry, packed, read_entries
from pyswarm.client.archive.interpreter import interpreter_entries
from pyswarm.client.archive.libraries import PROCESSORS, SITE_PACKAGES, library_entries
from pyswarm.client.archive.own_files import LOCK, own_files

INSTALL_SCRIPT = Path(__file__).with_name("install.sh")
VERSION_FILE = "PYSWARM_VERSION"
_building = threading.Lock()


def own_archive(architecture: str) -> bytes:
    """Return an archive with this installation's pyswarm. Threads share one build. Raises PyswarmError."""
    with _building:
        return _own_archive(architecture)


@cache
def _own_archive(architecture: str) -> bytes:
    if not Path(sys.prefix, VERSION_FILE).exists():
        return archive_of(own_files(), architecture)
    if PROCESSORS[architecture] != platform.machine():
        raise FailedPrecondition(
            f"a node can only pass on its own installation, which is not for {architecture}: run this command on "
            "your own machine, or give a Debian package with --package"
        )
    return packed(read_entries(Path(sys.prefix))) + END


def archive_of(wheel: Mapping[str, bytes], architecture: str) -> bytes:
    """Return the archive for the files of pyswarm's wheel, which are given by their paths. Raises PyswarmError."""
    (metadata,) = {path.partition("/")[0] for path in wheel if ".dist-info/" in path}
    version = message_from_bytes(wheel[f"{metadata}/METADATA"])["Version"]
    entries = [Entry(f"{SITE_PACKAGES}/{path}", content) for path, content in wheel.items()]
    entries.append(Entry(VERSION_FILE, f"{version}\n".encode()))
    return _runtime(wheel[f"{metadata}/{LOCK}"].decode(), architecture) + packed(entries) + END


def _cache_folder() -> Path:
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "pyswarm")


def _runtime(requirements: str, architecture: str) -> bytes:
    """Return the part of the archive that has Python and the libraries. Build it unless the cache has it."""
    # This folder has the interpreter's lock, and the code that selects the files.
    recipe = [file.read_bytes() for file in sorted(Path(__file__).parent.glob("*.*"))]
    digest = hashlib.sha256(b"".join([requirements.encode(), *recipe])).hexdigest()
    cached = _cache_folder() / f"runtime-{architecture}-{digest[:16]}"
    try:
        cached.parent.mkdir(parents=True, exist_ok=True)
        with (cached.parent / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not cached.exists():
                replace_private_file(cached, _build_runtime(requirements, architecture))
        return cached.read_bytes()
    except OSError as error:
        raise FailedPrecondition(
            f"cannot build the archive for nodes: {error}. It needs 500 MB in {tempfile.gettempdir()} (TMPDIR), and "
            f"50 MB in {cached.parent} (XDG_CACHE_HOME)."
        ) from None


def _build_runtime(requirements: str, architecture: str) -> bytes:
    with tempfile.TemporaryDirectory() as for_python, tempfile.TemporaryDirectory() as for_libraries:
        python = interpreter_entries(architecture, Path(for_python))
        libraries = library_entries(requirements, architecture, Path(for_libraries))
        try:
            return packed(_stripped(chain(python, libraries)))
        except Unavailable as error:
            raise Unavailable(
                f"{error.message}\nThis machine needs conda-forge and PyPI once, to build the archive for nodes. "
                "Without them, give a Debian package with --package."
            ) from None


def _stripped(entries: Iterable[Entry]) -> Iterator[Entry]:
    for entry in entries:
        is_elf = entry.content.startswith(elf.MAGIC)
        yield replace(entry, content=elf.without_debug_data(entry.content)) if is_elf else entry
