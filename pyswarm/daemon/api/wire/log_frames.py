"""Docker's format of log streams. A frame has a stream number, three zero bytes, the length, and one line."""

import struct
from collections.abc import Callable, Iterable
from enum import IntEnum
from functools import lru_cache

from core.model import LogLine
from pyswarm.daemon.api.wire.json_types import show_log_time

_HEADER = struct.Struct(">BxxxL")


class Stream(IntEnum):
    STDOUT = 1
    STDERR = 2
    SYSTEM = 3
    """Reports an error of the daemon. The client then exits with an error."""


def log_data(
    lines: Iterable[LogLine], pack: Callable[[Stream, bytes], bytes], *, timestamps: bool, details: bool
) -> bytes:
    """Return the lines, each preceded by its time and details if requested. `pack` is `framed` or `unframed`."""
    streams = (Stream.STDOUT, Stream.STDERR)
    packed = []
    for service_id, node_id, task_id, timestamp, stderr, text, additions in lines:
        if details:
            text = _details(node_id, service_id, task_id, additions) + text
        if timestamps:
            text = f"{show_log_time(timestamp)} ".encode() + text
        packed.append(pack(streams[stderr], text))
    return b"".join(packed)


@lru_cache(maxsize=1024)
def _details(node_id: str, service_id: str, task_id: str, additions: str) -> bytes:
    ids = {"node": node_id, "service": service_id, "task": task_id}
    pairs = [f"com.docker.swarm.{noun}.id={item_id}" for noun, item_id in ids.items()]
    return f"{','.join(sorted([*pairs, *filter(None, additions.split(','))]))} ".encode()


def error_text(message: str) -> bytes:
    """Return the text that reports an error after the stream has begun."""
    return f"Error grabbing logs: {message}\n".encode()


def framed(stream: Stream, data: bytes) -> bytes:
    return _HEADER.pack(stream, len(data)) + data


def unframed(stream: Stream, data: bytes) -> bytes:
    """Return `data` unchanged. The output of a terminal needs no frames, because it is a single stream."""
    return data
