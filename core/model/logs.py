"""Lines of container logs, and the options of a request for these lines."""

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cache
from itertools import accumulate, chain, compress
from operator import add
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
    """A single line. Logs are passed on as LogBlock."""

    service_id: str = ""
    node_id: str = ""
    task_id: str = ""
    timestamp: int = 0
    stderr: bool = False
    data: bytes = b""
    """The line with its line end."""
    details: str = ""
    """The log driver's additions as `key=value,key=value`; empty unless `LogOptions.details` is set."""


@dataclass(frozen=True, slots=True, eq=False)
class LogSource:
    """The fields of LogLine that many lines share. Sources are compared by identity, which makes lookups fast."""

    service_id: str = ""
    node_id: str = ""
    task_id: str = ""
    stderr: bool = False
    details: str = ""


@dataclass(frozen=True, slots=True, eq=False)
class LogBlock:
    """Lines of one or more tasks, as three columns of equal length.

    A log can have millions of lines, and a LogLine for each takes most of the time. So iterate over a block only where
    speed does not matter.
    """

    sources: Sequence[LogSource] = ()
    timestamps: Sequence[int] = ()
    texts: Sequence[bytes] = ()

    @classmethod
    def of(cls, lines: Iterable[LogLine]) -> LogBlock:
        shared_source = cache(LogSource)
        sources, timestamps, texts = [], [], []
        for service_id, node_id, task_id, timestamp, stderr, data, details in lines:
            sources.append(shared_source(service_id, node_id, task_id, stderr, details))
            timestamps.append(timestamp)
            texts.append(data)
        return cls(sources, timestamps, texts)

    @classmethod
    def joined(cls, blocks: Iterable[LogBlock]) -> LogBlock:
        """Return the lines of all blocks, in the order of the blocks."""
        filled = list(filter(None, blocks))
        if len(filled) == 1:
            return filled[0]
        return cls(
            list(chain.from_iterable(block.sources for block in filled)),
            list(chain.from_iterable(block.timestamps for block in filled)),
            list(chain.from_iterable(block.texts for block in filled)),
        )

    def __len__(self) -> int:
        return len(self.texts)

    def __iter__(self) -> Iterator[LogLine]:
        for source, time, text in zip(self.sources, self.timestamps, self.texts, strict=True):
            yield LogLine(source.service_id, source.node_id, source.task_id, time, source.stderr, text, source.details)

    @property
    def size(self) -> int:
        """The length of all texts in bytes."""
        return sum(map(len, self.texts))

    def part(self, start: int, end: int | None = None) -> LogBlock:
        return LogBlock(self.sources[start:end], self.timestamps[start:end], self.texts[start:end])

    def where(self, wanted: Sequence[bool]) -> LogBlock:
        """Return the lines whose item in `wanted` is true."""
        if all(wanted):
            return self
        return LogBlock(
            list(compress(self.sources, wanted)),
            list(compress(self.timestamps, wanted)),
            list(compress(self.texts, wanted)),
        )

    def sorted_by(self, keys: list[int]) -> LogBlock:
        """Return the lines in the order of their keys. Lines with equal keys keep their order."""
        if keys == sorted(keys):
            return self
        order = sorted(range(len(keys)), key=keys.__getitem__)
        return LogBlock(
            [self.sources[index] for index in order],
            [self.timestamps[index] for index in order],
            [self.texts[index] for index in order],
        )

    def for_sources[T](self, convert: Callable[[LogSource], T]) -> list[T]:
        """Return a value for each line. `convert` is called only once for each source."""
        values = {source: convert(source) for source in set(self.sources)}
        return list(map(values.__getitem__, self.sources))

    def with_ids(self, service_id: str, node_id: str, task_id: str) -> LogBlock:
        sources = self.for_sources(lambda old: LogSource(service_id, node_id, task_id, old.stderr, old.details))
        return replace(self, sources=sources)


def sort_keys(block: LogBlock, newest: dict[str, int]) -> list[int]:
    """Return the keys by which to merge the lines with others: a line's time, but at least its task's previous key.

    So the lines of a task keep their order even if its clock was set back. `newest` has the last key of each task, and
    is updated.
    """
    keys = []
    for source, timestamp in zip(block.sources, block.timestamps, strict=True):
        key = newest.get(source.task_id, 0)
        if timestamp >= key:
            key = newest[source.task_id] = timestamp
        keys.append(key)
    return keys


def matching(block: LogBlock, texts: Sequence[str]) -> LogBlock:
    """Return the lines that contain one of `texts`, without regard to case; all lines if there is no text."""
    if not texts:
        return block
    folded = [text.casefold() for text in texts]
    lines = (line.decode(errors="replace").casefold() for line in block.texts)
    return block.where([any(map(line.__contains__, folded)) for line in lines])


def in_batches(block: LogBlock) -> Iterator[LogBlock]:
    """Split `block` into parts that each fit into one message between nodes. No part is empty."""
    overheads = block.for_sources(lambda source: len(source.details) + _LINE_OVERHEAD)
    offsets = list(accumulate(map(add, map(len, block.texts), overheads, strict=False), initial=0))
    start = 0
    while start < len(block):
        end = bisect_left(offsets, offsets[start] + BATCH_SIZE)
        yield block.part(start, end)
        start = end
