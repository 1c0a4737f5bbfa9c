"""Reads a container's log from its files, and follows it across rotations."""

import asyncio
import os
import time
from collections import deque
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from pathlib import Path
from typing import Any

from core.model import LogBlock, LogLine, LogOptions
from worker.executor.native.container import NativeContainer
from worker.executor.native.logs.files import LogFile, open_files
from worker.executor.native.logs.records import Parser, line_ends
from worker.executor.native.logs.settings import NO_LOGS, driver_of
from worker.task_errors import TaskError

MISSING = b"pyswarm: lines are missing here: the log was rotated faster than it was read; raise its max-size\n"
_CHUNK = 128 << 10
_FIRST_PAUSE, _LAST_PAUSE = 0.01, 0.2
"""The shortest and the longest time in seconds between two checks for new output."""


async def read(container: NativeContainer, options: LogOptions) -> AsyncGenerator[LogBlock]:
    """Yield the container's output in batches. Raises TaskError if it cannot be read."""
    if driver_of(container.task).name == NO_LOGS:
        raise TaskError("configured logging driver does not support reading")
    wanted = (options.stdout, options.stderr)
    try:
        until = container.ended if options.follow else None
        async with aclosing(read_files(container.folder.log, options.tail, until)) as batches:
            async for batch in batches:
                rows = zip(batch.sources, batch.timestamps, strict=True)
                if lines := batch.where([wanted[source.stderr] and at >= options.since for source, at in rows]):
                    yield lines
    except OSError as error:
        raise TaskError(str(error)) from error


async def read_files(log: Path, tail: int, until: asyncio.Future[Any] | None) -> AsyncGenerator[LogBlock]:
    """Yield the last `tail` lines, or all if it is negative. With `until`, yield new lines until that is done."""
    files = deque[LogFile]()
    parser = Parser()
    try:
        files.extend(open_files(log))
        initial_sizes = {file.number: file.size() for file in files}
        position = 0
        if tail >= 0:
            skipped_files, position = await asyncio.to_thread(_find_tail, list(files), initial_sizes, tail)
            for _ in range(skipped_files):
                files.popleft().file.close()
        follows = until is not None
        pause = _FIRST_PAUSE
        while True:
            # A file is complete once the container has ended or a newer file exists. Check both before reading its
            # size, so that no last lines are missed.
            has_ended = until is None or until.done()
            if follows and len(files) < 2:
                next_number = files[-1].number + 1 if files else 0
                files.extend(open_files(log, next_number))
            end = _end_of_first_file(files, initial_sizes, follows)
            while position < end:
                data = await asyncio.to_thread(os.pread, files[0].file.fileno(), min(_CHUNK, end - position), position)
                if data:
                    position += len(data)
                else:  # the file was truncated
                    position = end
                pause = _FIRST_PAUSE
                yield parser.feed(data)
            if len(files) > 1:
                finished = files.popleft()
                finished.file.close()
                position = 0
                if files[0].number > finished.number + 1:
                    yield LogBlock.of([*parser.finish(), LogLine(timestamp=time.time_ns(), stderr=True, data=MISSING)])
            elif until is None or has_ended:
                yield parser.finish()
                return
            else:
                await asyncio.wait([until], timeout=pause)
                pause = min(2 * pause, _LAST_PAUSE)
    finally:
        for file in files:
            file.file.close()


def _end_of_first_file(files: Sequence[LogFile], initial_sizes: dict[int, int], follows: bool) -> int:
    """Return the position up to which to read. Only a reader that follows the log gets the last file's new output."""
    if not files:
        return 0
    if follows or len(files) > 1:
        return files[0].size()
    return initial_sizes[files[0].number]


def _find_tail(files: Sequence[LogFile], sizes: dict[int, int], lines: int) -> tuple[int, int]:
    """Return the index of the file and the position where the last `lines` lines begin.

    Text after the last newline counts as a line.
    """
    missing, is_last_chunk = lines, True
    for index in reversed(range(len(files))):
        end = sizes[files[index].number]
        if not lines:
            return index, end
        while end:
            start = max(0, end - _CHUNK)
            data = os.pread(files[index].file.fileno(), end - start, start)
            skipped = data.find(b"\n", 0, -1) + 1 if start else 0
            ends = [start + skipped + position for position in line_ends(data[skipped:])]
            if is_last_chunk and ends[-1:] == [end]:
                ends.pop()
            if len(ends) >= missing:
                return index, ends[-missing]
            missing, is_last_chunk, end = missing - len(ends), False, start + skipped
    return 0, 0
