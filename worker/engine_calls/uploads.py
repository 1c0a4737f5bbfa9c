"""Keeps an archive from the engine until all of it has arrived.

Docker's engine unpacks while it receives. After a cut, a part of a new file would have replaced the old one.
"""

import asyncio
import shutil
from collections.abc import AsyncIterator
from tempfile import TemporaryFile
from typing import IO

_FOLDER = "/var/tmp"  # noqa: S108 - the file has no name. /tmp is often in memory.
_RESERVE = 1 << 30
"""The bytes that must stay free on the disk, besides the space for the unpacked files."""
_CHUNK = 1 << 18


async def when_complete(upload: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """Yield the data of `upload` after its end. If the disk cannot hold it, yield it as it arrives."""
    if (file := _new_file()) is not None:
        with file:
            unwritten = await _store(upload, file)
            file.seek(0)
            while data := await asyncio.to_thread(file.read, _CHUNK):
                yield data
        if not unwritten:
            return
        yield unwritten
    async for data in upload:
        yield data


def _new_file() -> IO[bytes] | None:
    try:
        return TemporaryFile(dir=_FOLDER, buffering=0)
    except OSError:
        return None


async def _store(upload: AsyncIterator[bytes], file: IO[bytes]) -> bytes:
    """Write the upload to the file, until it ends or the disk has no room. Return what was read but not written."""
    async for data in upload:
        written = await asyncio.to_thread(_append, file, data)
        if written < len(data):
            return data[written:]
    return b""


def _append(file: IO[bytes], data: bytes) -> int:
    """Return the number of bytes that were written."""
    try:
        if shutil.disk_usage(_FOLDER).free < _RESERVE + file.tell():
            return 0
        return file.write(data)
    except OSError:
        return 0
