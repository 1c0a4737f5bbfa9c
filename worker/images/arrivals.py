"""Counts the bytes of the blobs that are on their way to this node."""

import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from core.model import Blob
from proto.streams_pb2 import ImageProgress
from worker.images.store import BlobStore

_SHORTEST_TIME = 1.0
"""The least number of seconds over which a rate is averaged. The first bytes come in a burst."""


@dataclass(slots=True)
class Arrival:
    """The thread that receives the blob adds to `received`."""

    received: int = 0
    started_at: float = field(default_factory=time.monotonic)

    def rate(self) -> float:
        """Return the average number of bytes per second."""
        return self.received / max(time.monotonic() - self.started_at, _SHORTEST_TIME)


class Arrivals:
    def __init__(self, store: BlobStore) -> None:
        self._store = store
        self._by_digest: dict[str, Arrival] = {}

    @contextmanager
    def of(self, blob: Blob) -> Iterator[Arrival]:
        """Count a blob as arriving during the block."""
        arrival = self._by_digest[blob.digest] = Arrival()
        try:
            yield arrival
        finally:
            if self._by_digest.get(blob.digest) is arrival:  # a cancelled fetch can end after its successor has begun
                del self._by_digest[blob.digest]

    def progress(self, blobs: Iterable[Blob]) -> ImageProgress:
        found = ImageProgress()
        for blob in blobs:
            if arrival := self._by_digest.get(blob.digest):
                found.stored += arrival.received
                found.rate += round(arrival.rate())
            elif self._store.has(blob.digest):
                found.stored += blob.size
        return found
