"""The lines of a log as Docker's API sends them."""

from collections.abc import Callable, Iterable
from operator import add

from core.docker.log_frames import STDERR, STDOUT
from core.model.logs import LogBlock, LogSource
from pyswarm.daemon.wire.json_types import show_log_time


def log_data(block: LogBlock, pack: Callable[[int, bytes], bytes], *, timestamps: bool, details: bool) -> bytes:
    """Return the lines, each preceded by its time and details if requested. `pack` is `framed` or `unframed`."""
    texts: Iterable[bytes] = block.texts
    if details:
        texts = map(add, block.for_sources(_details), texts, strict=False)
    if timestamps:
        texts = map(add, [f"{show_log_time(time)} ".encode() for time in block.timestamps], texts, strict=False)
    streams = block.for_sources(lambda source: STDERR if source.stderr else STDOUT)
    return b"".join(map(pack, streams, texts, strict=False))


def _details(source: LogSource) -> bytes:
    ids = {"node": source.node_id, "service": source.service_id, "task": source.task_id}
    pairs = [f"com.docker.swarm.{noun}.id={item_id}" for noun, item_id in ids.items()]
    return f"{','.join(sorted([*pairs, *filter(None, source.details.split(','))]))} ".encode()


def unframed(stream: int, data: bytes) -> bytes:
    """Return `data` unchanged. The output of a terminal needs no frames, because it is a single stream."""
    return data
