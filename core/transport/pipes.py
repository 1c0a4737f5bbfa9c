"""Reads pipes on the event loop.

uvloop's `connect_read_pipe` closes the file descriptor twice. If another thread opens a file in between, the second
call closes that file.
"""

import asyncio
import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import IO

_CHUNK = 1 << 16
_LONGEST_LINE = 1 << 28


@contextmanager
def reading(pipe: IO[bytes]) -> Iterator[asyncio.StreamReader]:
    """Return a reader that receives the pipe's data during the block. Close the pipe after the block."""
    loop, reader = asyncio.get_running_loop(), asyncio.StreamReader(_LONGEST_LINE)

    def read() -> None:
        if data := os.read(pipe.fileno(), _CHUNK):
            reader.feed_data(data)
        else:
            end()

    def end() -> None:
        loop.remove_reader(pipe.fileno())
        reader.feed_eof()

    with pipe:
        loop.add_reader(pipe.fileno(), read)
        try:
            yield reader
        finally:
            end()
