"""The files of an archive, and their compressed form."""

import gzip
import io
import tarfile
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

END = gzip.compress(bytes(2 * tarfile.BLOCKSIZE), mtime=0)
"""Ends an archive."""
_COMPRESSION_LEVEL = 6


@dataclass(frozen=True)
class Entry:
    path: str
    content: bytes = b""
    is_executable: bool = False
    link: str = ""
    """The target of a symbolic link."""


def read_entries(folder: Path) -> Iterator[Entry]:
    """Yield the files and links below `folder`, without bytecode."""
    for file in sorted(folder.rglob("*")):
        path = file.relative_to(folder).as_posix()
        if file.is_symlink():
            yield Entry(path, link=str(file.readlink()))
        elif file.is_file() and file.parent.name != "__pycache__":
            yield Entry(path, file.read_bytes(), is_executable=bool(file.stat().st_mode & 0o100))


def packed(entries: Iterable[Entry]) -> bytes:
    """Return a part of a .tar.gz. Any parts, followed by END, are an archive."""
    part = io.BytesIO()
    with gzip.GzipFile(fileobj=part, mode="wb", compresslevel=_COMPRESSION_LEVEL, mtime=0) as compressed:
        for entry in entries:
            header = tarfile.TarInfo(entry.path)
            header.size = len(entry.content)
            header.mode = 0o755 if entry.is_executable else 0o644
            if entry.link:
                header.type, header.linkname = tarfile.SYMTYPE, entry.link
            padding = bytes(-header.size % tarfile.BLOCKSIZE)
            compressed.write(header.tobuf() + entry.content + padding)
    return part.getvalue()
