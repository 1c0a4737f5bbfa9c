"""Counts the bytes of the blobs and the registries' images that are on their way to this node."""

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
    """The receiver updates `received`, possibly in another thread."""

    received: int = 0
    started_at: float = field(default_factory=time.monotonic)

    def set_received(self, count: int) -> None:
        self.received = count

    def rate(self) -> float:
        """Return the average number of bytes per second."""
        return self.received / max(time.monotonic() - self.started_at, _SHORTEST_TIME)


class Arrivals:
    def __init__(self, store: BlobStore) -> None:
        self._store = store
        self._by_key: dict[str, Arrival] = {}

    @contextmanager
    def of(self, key: str) -> Iterator[Arrival]:
        """Count the blob with this digest, or the image with this name, as arriving during the block."""
        arrival = self._by_key[key] = Arrival()
        try:
            yield arrival
        finally:
            if self.get(key) is arrival:  # a cancelled fetch can end after its successor has begun
                del self._by_key[key]

    def get(self, key: str) -> Arrival | None:
        return self._by_key.get(key)

    def progress(self, blobs: Iterable[Blob]) -> ImageProgress:
        found = ImageProgress()
        for blob in blobs:
            found.size += blob.size
            if arrival := self.get(blob.digest):
                found.stored += arrival.received
                found.rate += round(arrival.rate())
            elif self._store.has(blob.digest):
                found.stored += blob.size
        return found
