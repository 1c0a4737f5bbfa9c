"""Lines of container logs, and the options of a request for these lines."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

BATCH_SIZE = 1 << 20
"""A batch that has reached this size in bytes gets no more lines."""
_LINE_OVERHEAD = 256
"""The bytes that each line adds to a batch besides its text, for its ids and its time."""


@dataclass(frozen=True, slots=True)
class LogOptions:
    stdout: bool = True
    stderr: bool = True
    follow: bool = False
    since: int = 0
    """The time of the first line to return, in nanoseconds since the epoch; 0 for all lines."""
    tail: int = -1
    """The number of lines to return from the end of each task's log; negative for all."""
    details: bool = False
    """Whether to include the labels and environment variables that the log driver adds."""
    grep: tuple[str, ...] = ()
    """If not empty, only lines with one of these texts are returned. `tail` counts all lines."""
    tail_by_replica: bool = False
    """Whether `tail` counts the lines of all tasks of a replica together."""
    omit_warnings: bool = False
    """Whether to leave out the warnings about missing lines, which look like the tasks' output. Not for `follow`."""


class LogLine(NamedTuple):
    """A tuple, because a log can have millions of lines, and a frozen dataclass takes four times as long to create."""

    service_id: str = ""
    node_id: str = ""
    task_id: str = ""
    timestamp: int = 0
    stderr: bool = False
    data: bytes = b""
    """The line with its line end."""
    details: str = ""
    """The log driver's additions as `key=value,key=value`; empty unless `LogOptions.details` is set."""


def matching(lines: Sequence[LogLine], texts: Sequence[str]) -> Sequence[LogLine]:
    """Return the lines that contain one of `texts`, without regard to case; all lines if there is no text."""
    if not texts:
        return lines
    folded = [text.casefold() for text in texts]
    return [line for line in lines if any(map(line.data.decode(errors="replace").casefold().__contains__, folded))]


def in_batches(lines: Sequence[LogLine]) -> Iterator[Sequence[LogLine]]:
    """Split `lines` into batches that each fit into one message between nodes. No batch is empty."""
    start = size = 0
    for end, line in enumerate(lines, 1):
        size += len(line.data) + len(line.details) + _LINE_OVERHEAD
        if size >= BATCH_SIZE:
            yield lines[start:end]
            start, size = end, 0
    if size:
        yield lines[start:]
