"""Parses conmon's log files.

Each line of a file is a record: `TIME STREAM F TEXT` for the end of a line of output, and `TIME STREAM P TEXT` for an
earlier part. A record has at most 8 KiB of text.
"""

import re
from datetime import datetime
from functools import lru_cache

from core.clock import SECOND
from core.model.logs import LogBlock, LogSource
from worker.executor.log_parts import LONGEST, LineJoiner

_RECORD = re.compile(rb"([-0-9T:]{19}\.\d{9}[+-]\d\d:\d\d) std(out|err) ([FP]) (.*\n)")
"""It also matches within a line, because a damaged record may have lost its line end."""
_SOURCES = {b"out": LogSource(), b"err": LogSource(stderr=True)}


class Parser:
    """Takes the files' data in chunks of any size. Skips what is no record, such as the zeros after a power failure."""

    def __init__(self) -> None:
        self._rest = b""
        self._joiner = LineJoiner()

    def feed(self, chunk: bytes) -> LogBlock:
        """Return the lines that `chunk` completes."""
        data = self._rest + chunk
        end = data.rfind(b"\n") + 1
        self._rest = data[end:][-LONGEST:]
        records = _RECORD.findall(data, 0, end)
        parts = LogBlock(
            [_SOURCES[stream] for _, stream, _, _ in records],
            [_nanoseconds(time) for time, _, _, _ in records],
            [text if kind == b"F" else text[:-1] for _, _, kind, text in records],
        )
        return self._joiner.feed(parts)

    def finish(self) -> LogBlock:
        """Return the lines that have no end yet, and forget them."""
        self._rest = b""
        return LogBlock.of(sorted(self._joiner.finish()))


def line_ends(data: bytes) -> list[int]:
    """Return the position after each record that ends a line. `data` begins with a record."""
    return [record.end() for record in _RECORD.finditer(data) if record[3] == b"F"]


@lru_cache(maxsize=16)
def _nanoseconds(time: bytes) -> int:
    return _seconds(time[:19] + time[29:]) * SECOND + int(time[20:29])


@lru_cache(maxsize=16)
def _seconds(time: bytes) -> int:
    try:
        return int(datetime.fromisoformat(time.decode()).timestamp())
    except ValueError:
        return 0
