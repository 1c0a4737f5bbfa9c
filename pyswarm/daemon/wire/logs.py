"""The lines of a log as Docker's API sends them."""

from collections.abc import Callable, Iterable
from functools import lru_cache

from core.docker.log_frames import STDERR, STDOUT
from core.model import LogLine
from pyswarm.daemon.wire.json_types import show_log_time


def log_data(
    lines: Iterable[LogLine], pack: Callable[[int, bytes], bytes], *, timestamps: bool, details: bool
) -> bytes:
    """Return the lines, each preceded by its time and details if requested. `pack` is `framed` or `unframed`."""
    streams = (STDOUT, STDERR)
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


def unframed(stream: int, data: bytes) -> bytes:
    """Return `data` unchanged. The output of a terminal needs no frames, because it is a single stream."""
    return data
