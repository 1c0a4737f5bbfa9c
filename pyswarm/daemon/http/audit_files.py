"""The files of a manager's audit trail, with a JSON object on each line.

Successful and other requests are rotated apart, so a flood of refusals cannot push out the record of changes.
"""

import asyncio
import json
import os
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing, suppress
from heapq import nlargest
from itertools import islice
from pathlib import Path
from typing import BinaryIO, NamedTuple

from core.files import make_private_folder, write_all
from core.logs import logger
from core.transport.streams import Stream
from proto.streams_pb2 import AuditRequest
from pyswarm.common import api
from pyswarm.common.http import as_json

MAX_BYTES = 8 << 20
"""Of one file."""
FILES = 4
"""Of each series."""
KEYS = {"Time", "Manager", "User", "TokenID", "Address", "Action", "Object", "Stack", "Result", "Status", "Fields"}
"""Those of each entry."""
_ENTRY_START = b'{"Time":'

log = logger("audit")


class Excerpt(NamedTuple):
    entries: list[api.AuditEntry]
    damaged: int = 0
    """The number of damaged lines that the search has passed. Each may have matched."""


def append(folder: Path, entry: api.AuditEntry) -> None:
    """Add the entry to its series. Raises OSError."""
    paths, line = _series(folder, entry["Result"] == "ok"), as_json(entry) + b"\n"
    if not paths[0].exists():
        make_private_folder(folder)
    elif paths[0].stat().st_size + len(line) >= MAX_BYTES:
        for number in reversed(range(1, FILES)):
            with suppress(FileNotFoundError):
                paths[number - 1].replace(paths[number])
    with closing(os.fdopen(file := os.open(paths[0], os.O_RDWR | os.O_APPEND | os.O_CREAT, 0o600))):
        size = os.fstat(file).st_size
        is_torn = size > 0 and os.pread(file, 1, size - 1) != b"\n"  # by a power cut or a full disk
        write_all(file, b"\n" + line if is_torn else line)


async def read(folder: Path, wanted: AuditRequest) -> Excerpt:
    """Return the last entries that match, the oldest first. Raises OSError."""
    damaged: list[int] = []
    with ExitStack() as stack:
        # No rotation can happen before all files are open.
        both = [_series(folder, is_ok) for is_ok in (True, False)]
        files = [[stack.enter_context(path.open("rb")) for path in paths if path.exists()] for paths in both]
        found = (entry for series in files for entry in islice(_matches(series, wanted, damaged), wanted.tail))
        entries = await asyncio.to_thread(last, found, wanted.tail)
    return Excerpt(entries, len(damaged))


async def serve_audit(folder: Path, wanted: AuditRequest, stream: Stream) -> None:
    """Send the excerpt to another manager, as a JSON list."""
    await stream.send_data(as_json(list(await read(folder, wanted))))


def last(entries: Iterable[api.AuditEntry], count: int) -> list[api.AuditEntry]:
    """Return the newest `count` entries, the oldest first."""
    return nlargest(count, entries, key=lambda entry: entry["Time"])[::-1]


def _series(folder: Path, is_ok: bool) -> list[Path]:
    """Return the paths of a series, the newest first."""
    name = "changes.jsonl" if is_ok else "failures.jsonl"
    return [folder / (f"{name}.{number}" if number else name) for number in range(FILES)]


def _matches(files: Iterable[BinaryIO], wanted: AuditRequest, damaged: list[int]) -> Iterator[api.AuditEntry]:
    """Yield the entries that match, the newest first."""
    for entry in (entry for file in files for entry in _entries(file, damaged)):
        if (
            wanted.since <= entry["Time"] <= (wanted.until or entry["Time"])
            and wanted.user in ("", entry["User"])
            and wanted.stack in ("", entry["Stack"])
            and wanted.object in ("", entry["Object"])
        ):
            yield entry


def _entries(file: BinaryIO, damaged: list[int]) -> Iterator[api.AuditEntry]:
    """Yield the file's entries, the newest first. Add the numbers of damaged lines to `damaged`."""
    for number, line in reversed(list(enumerate(file, 1))):
        start = max(0, line.rfind(_ENTRY_START))  # a damaged entry before this one may have lost its line end
        entry = _parsed(line[start:])
        if start or entry is None:
            log.warning("skipping a damaged entry of the audit trail", path=file.name, line=number)
            damaged.append(number)
        if entry is not None:
            yield entry


def _parsed(data: bytes) -> api.AuditEntry | None:
    with suppress(ValueError, AttributeError):
        entry: api.AuditEntry = json.loads(data)
        if entry.keys() >= KEYS and isinstance(entry["Time"], str):
            return entry
    return None
