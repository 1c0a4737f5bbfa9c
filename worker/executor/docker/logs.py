"""Parses the engine's stream of a container's log.

Every message begins with its time and, if requested, the log driver's details. The engine splits a line of more than 16
KiB into several messages. Only the last of these messages ends with a newline. This module joins them into one line.
"""

import re
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator
from contextlib import aclosing, suppress
from dataclasses import replace
from datetime import datetime
from functools import lru_cache
from typing import Any

from core.clock import SECOND
from core.docker.log_frames import STDERR, STDOUT, SYSTEM, FrameParser
from core.model.logs import LogBlock, LogLine, LogOptions, LogSource
from worker.executor.log_parts import LineJoiner
from worker.task_errors import TaskError

PART = 16 << 10
"""The length in bytes after which the engine splits a line."""
_TIME = re.compile(rb"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9})\d*)?(Z|[+-]\d\d:\d\d) ()")
"""Matches a time in RFC 3339. The groups are the whole seconds, the decimals, the offset, and empty details."""
_LONGEST_TIME = 48
_TIME_AND_DETAILS = re.compile(_TIME.pattern.removesuffix(b"()") + rb"([^ ]*) ")
_DAMAGED = "the engine's log file is damaged, and the engine skips what follows; a small --tail shows the newest lines"

Read = Callable[[LogOptions], AsyncGenerator[LogBlock]]
_Message = tuple[int, tuple[bytes, ...], bytes]
"""The number of the stream, the groups of the heading, and the text."""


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


async def checked_for_gaps(read: Read, options: LogOptions, now: int) -> AsyncGenerator[LogBlock]:
    """Yield the lines of `read`. Raise TaskError if they end before the log does, and mark a gap in a followed log.

    The engine stops reading a file at a damaged record, and reports no error. It still finds the file's last line.
    """
    end = await _time_of_last_line(read, options) if options.tail else 0
    reached = 0
    async with aclosing(read(options)) as found:
        async for block in found:
            if block and 0 < reached < end and block.timestamps[0] > max(now, end):
                notice = f"pyswarm: lines are missing here: {_DAMAGED}\n".encode()
                yield LogBlock.of([LogLine(timestamp=block.timestamps[0], stderr=True, data=notice)])
            reached = max(reached, max(block.timestamps, default=0))
            yield block
    if reached < end:
        raise TaskError(_DAMAGED)


async def _time_of_last_line(read: Read, options: LogOptions) -> int:
    """Return 0 if there is no such line, or if `options` leave it out."""
    times: list[int] = []
    with suppress(TaskError):  # the main request reports it, after the lines that can be read
        async for block in read(replace(options, follow=False, tail=1)):
            times += block.timestamps
    return min(times, default=0)


async def blocks(chunks: AsyncIterator[bytes], *, has_terminal: bool, details: bool) -> AsyncGenerator[LogBlock]:
    """Yield the lines that each chunk of a log completes. Very long lines are yielded in pieces, each with the line's
    time.

    Raises TaskError with the engine's message if the engine cannot read the log.
    """
    parser = _Terminal(details) if has_terminal else _Frames(details)
    joiner = LineJoiner()
    async for chunk in chunks:
        messages: list[_Message] = []
        try:
            messages.extend(parser.feed(chunk))  # keeps the messages before an error
        except TaskError:
            yield joiner.feed(_block_of(messages))
            raise
        if lines := joiner.feed(_block_of(messages)):
            yield lines
    if begun := joiner.finish():
        yield LogBlock.of(line._replace(data=line.data + parser.rest()) for line in begun)


class _Frames:
    """Parses the log of a container without a terminal. Each message is a frame."""

    def __init__(self, details: bool) -> None:
        self._heading = _TIME_AND_DETAILS if details else _TIME
        self._frames = FrameParser()

    def feed(self, chunk: bytes) -> Iterator[_Message]:
        for stream, data in self._frames.feed(chunk):
            heading = None if stream == SYSTEM else self._heading.match(data)
            if heading is None:
                raise _engine_error(data)
            yield stream, heading.groups(b""), data[heading.end() :]

    def rest(self) -> bytes:
        """Return nothing, because an incomplete frame cannot be parsed."""
        return b""


class _Terminal:
    """Parses the log of a container with a terminal. A message ends with a newline or after `PART` bytes of text."""

    def __init__(self, details: bool) -> None:
        self._heading = _TIME_AND_DETAILS if details else _TIME
        self._buffer = bytearray()
        self._line: tuple[bytes, ...] | None = None
        """The heading of the current line's first message."""
        self._missing = 0
        """The maximum number of bytes left in the current message."""

    def feed(self, chunk: bytes) -> Iterator[_Message]:
        self._buffer += chunk
        while (self._missing or self._begin()) and self._buffer:
            assert self._line is not None
            end = self._buffer.find(b"\n", 0, self._missing) + 1
            text = bytes(self._buffer[: end or self._missing])
            del self._buffer[: len(text)]
            yield STDOUT, self._line, text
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
            self._line = self._line or tuple(map(bytes, heading.groups(b"")))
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


def _block_of(messages: list[_Message]) -> LogBlock:
    sources, timestamps, texts = [], [], []
    for stream, (whole, decimals, offset, details), text in messages:
        sources.append(_source(stream, details))
        timestamps.append(_nanoseconds(whole + offset) + int(decimals.ljust(9, b"0")))
        texts.append(text)
    return LogBlock(sources, timestamps, texts)


@lru_cache(maxsize=256)
def _source(stream: int, details: bytes) -> LogSource:
    return LogSource(stderr=stream == STDERR, details=details.decode(errors="replace"))


@lru_cache(maxsize=256)
def _nanoseconds(text: bytes) -> int:
    return int(datetime.fromisoformat(text.decode()).timestamp()) * SECOND


def _engine_error(message: bytes) -> TaskError:
    return TaskError(message.decode(errors="replace").strip() or "the engine cannot read the log and gives no reason")
