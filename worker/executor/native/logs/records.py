"""Parses conmon's log files.

Each line of a file is a record: `TIME STREAM F TEXT` for the end of a line of output, and `TIME STREAM P TEXT` for an
earlier part. A record has at most 8 KiB of text.
"""

import re
from datetime import datetime
from functools import lru_cache

from core.clock import SECOND
from worker.executor.containers import LogEntry

LONGEST = 64 << 10
"""Longer lines are returned in pieces, because their newline may never come."""
_RECORD = re.compile(rb"^([-0-9T:]{19}\.\d{9}[+-]\d\d:\d\d) std(out|err) ([FP]) (.*\n)", re.MULTILINE)


class Parser:
    """Takes the files' data in chunks of any size. Skips what is no record, such as the zeros after a power failure."""

    def __init__(self) -> None:
        self._rest = b""
        self._begun: dict[bool, LogEntry] = {}
        """The incomplete line of each stream."""

    def feed(self, chunk: bytes) -> list[LogEntry]:
        """Return the lines that `chunk` completes."""
        data = self._rest + chunk
        end = data.rfind(b"\n") + 1
        self._rest = data[end:][-LONGEST:]
        lines = []
        for time, stream, kind, text in _RECORD.findall(data, 0, end):
            is_stderr, is_last = stream == b"err", kind == b"F"
            line = LogEntry(_nanoseconds(time), is_stderr, text if is_last else text[:-1])
            if first := self._begun.pop(is_stderr, None):
                line = first._replace(text=first.text + line.text)
            if is_last or len(line.text) >= LONGEST:
                lines.append(line)
            else:
                self._begun[is_stderr] = line
        return lines

    def finish(self) -> list[LogEntry]:
        """Return the lines that have no end yet, and forget them."""
        lines, self._begun, self._rest = sorted(self._begun.values()), {}, b""
        return lines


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
