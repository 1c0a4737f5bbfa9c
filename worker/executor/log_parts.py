"""Joins the parts in which a log stores a long or slowly written line. This module does no I/O."""

from itertools import repeat

from core.model import LogBlock, LogLine

LONGEST = 64 << 10
"""The limit for a line in bytes. Longer lines are returned in pieces, because their newline may never come."""


class LineJoiner:
    """Only the last part of a line ends with a newline. A line has the time of its first part."""

    def __init__(self) -> None:
        self._begun: dict[bool, LogLine] = {}
        """The incomplete line of each stream."""

    def feed(self, parts: LogBlock) -> LogBlock:
        """Return the lines that `parts` complete."""
        if not self._begun and all(map(bytes.endswith, parts.texts, repeat(b"\n"))):
            return parts
        lines = []
        for part in parts:
            first = self._begun.pop(part.stderr, None)
            line = first._replace(data=first.data + part.data) if first else part
            if line.data.endswith(b"\n") or len(line.data) >= LONGEST:
                lines.append(line)
            else:
                self._begun[line.stderr] = line
        return LogBlock.of(lines)

    def finish(self) -> list[LogLine]:
        """Return the lines that have no end yet, and forget them."""
        lines = list(self._begun.values())
        self._begun.clear()
        return lines
