"""Parses the engine's stream of a container's log.

Every message begins with its time and, if requested, the log driver's details. The engine splits a line of more than 16
KiB into several messages. Only the last of these messages ends with a newline. This module joins them into one line.
"""

import re
from collections.abc import AsyncGenerator, AsyncIterator, Iterator
from datetime import datetime
from functools import lru_cache
from typing import Any

from core.clock import SECOND
from core.docker.log_frames import STDERR, SYSTEM, FrameParser
from core.model import LogOptions
from worker.executor.containers import LogEntry
from worker.task_errors import TaskError

LONGEST = 64 << 10
"""The limit for a line in bytes. Longer lines are yielded in pieces, because their newline may never come."""
PART = 16 << 10
"""The length in bytes after which the engine splits a line."""
_TIME = re.compile(rb"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9})\d*)?(Z|[+-]\d\d:\d\d) ()")
"""Matches a time in RFC 3339. The groups are the whole seconds, the decimals, the offset, and empty details."""
_LONGEST_TIME = 48
_TIME_AND_DETAILS = re.compile(_TIME.pattern.removesuffix(b"()") + rb"([^ ]*) ")


def parameters(options: LogOptions) -> dict[str, Any]:
    seconds, nanoseconds = divmod(options.since, SECOND)
    return {
        "stdout": options.stdout,
        "stderr": options.stderr,
        "follow": options.follow,
        "timestamps": True,
        "details": options.details,
        "since": f"{seconds}.{nanoseconds:09}",
        "tail": "all" if options.tail < 0 else str(options.tail),
    }


async def entries(
    chunks: AsyncIterator[bytes], *, has_terminal: bool, details: bool
) -> AsyncGenerator[list[LogEntry], None]:
    """Yield the lines that each chunk of a log completes. Lines longer than `LONGEST` are yielded in pieces, each with
    the line's time.

    Raises TaskError with the engine's message if the engine cannot read the log.
    """
    messages = _Terminal(details) if has_terminal else _Frames(details)
    begun: dict[bool, LogEntry] = {}
    """The incomplete line of each stream."""
    async for chunk in chunks:
        lines = []
        try:
            for message in messages.feed(chunk):
                first = begun.pop(message.stderr, None)
                line = first._replace(text=first.text + message.text) if first else message
                if line.text.endswith(b"\n") or len(line.text) >= LONGEST:
                    lines.append(line)
                else:
                    begun[line.stderr] = line
        except TaskError:
            yield lines
            raise
        if lines:
            yield lines
    if begun:
        yield [line._replace(text=line.text + messages.rest()) for line in begun.values()]


class _Frames:
    """Parses the log of a container without a terminal. Each message is a frame."""

    def __init__(self, details: bool) -> None:
        self._heading = _TIME_AND_DETAILS if details else _TIME
        self._frames = FrameParser()

    def feed(self, chunk: bytes) -> Iterator[LogEntry]:
        for stream, data in self._frames.feed(chunk):
            heading = None if stream == SYSTEM else self._heading.match(data)
            if heading is None:
                raise _engine_error(data)
            yield _entry(heading, stream == STDERR, data[heading.end() :])

    def rest(self) -> bytes:
        """Return nothing, because an incomplete frame cannot be parsed."""
        return b""


class _Terminal:
    """Parses the log of a container with a terminal. A message ends with a newline or after `PART` bytes of text."""

    def __init__(self, details: bool) -> None:
        self._heading = _TIME_AND_DETAILS if details else _TIME
        self._buffer = bytearray()
        self._line: LogEntry | None = None
        """The first message of the current line."""
        self._missing = 0
        """The maximum number of bytes left in the current message."""

    def feed(self, chunk: bytes) -> Iterator[LogEntry]:
        self._buffer += chunk
        while (self._missing or self._begin()) and self._buffer:
            assert self._line is not None
            end = self._buffer.find(b"\n", 0, self._missing) + 1
            text = bytes(self._buffer[: end or self._missing])
            del self._buffer[: len(text)]
            yield self._line._replace(text=text)
            self._missing = 0 if end else self._missing - len(text)
            if end:
                self._line = None

    def rest(self) -> bytes:
        """Return the text that `feed` held back because it could be a partial timestamp."""
        return b"" if self._line is None else bytes(self._buffer)

    def _begin(self) -> bool:
        """Read the time and details of the next message. Return False if more bytes are needed.

        Some engines write more than `PART` bytes into a message. If no time follows after `PART` bytes, the same
        message continues.
        """
        if heading := self._heading.match(self._buffer):
            self._line = self._line or _entry(heading, False, b"")
            del self._buffer[: heading.end()]
        elif _TIME.match(self._buffer) or self._may_be_timestamp_prefix():
            return False
        elif self._line is None:
            raise _engine_error(bytes(self._buffer))
        self._missing = PART
        return True

    def _may_be_timestamp_prefix(self) -> bool:
        """Return whether the buffer may be the beginning of a timestamp or of an error of the engine."""
        return b"\n" not in self._buffer and (self._line is None or len(self._buffer) < _LONGEST_TIME)


def _entry(heading: re.Match[bytes], stderr: bool, text: bytes) -> LogEntry:
    whole, decimals, offset, details = heading.groups(b"")
    timestamp = _nanoseconds(whole + offset) + int(decimals.ljust(9, b"0"))
    return LogEntry(timestamp, stderr, text, details.decode(errors="replace"))


@lru_cache(maxsize=256)
def _nanoseconds(time: bytes) -> int:
    return int(datetime.fromisoformat(time.decode()).timestamp()) * SECOND


def _engine_error(message: bytes) -> TaskError:
    return TaskError(message.decode(errors="replace").strip() or "the engine cannot read the log and gives no reason")
