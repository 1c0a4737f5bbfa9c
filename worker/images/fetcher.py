"""Makes blobs local: it verifies those in the store, and fetches the others from the image's holders."""

import asyncio
import time
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from random import Random
from weakref import WeakValueDictionary

from core.backoff import Backoff
from core.errors import Unavailable
from core.model import Blob, ImageOrder, ImageSource
from worker.images.arrivals import Arrivals
from worker.images.orders import Orders
from worker.images.peers import Busy, Peers
from worker.images.shared_calls import SharedCalls
from worker.images.store import BlobStore

PARALLEL_FETCHES = 6
LEAST_RATE = 100_000
"""A further blob of an image is fetched only while each of the others gets so many bytes per second.

Several connections overfill the queue of a thin line, so that the node's session with the leader breaks. With BBR, each
keeps a dozen packets in flight, however slow the line is."""
_SMALL_BLOB = 100_000
"""A blob of at most so many bytes needs no turn: it has arrived before its rate is known."""
_POLL = 0.01
ROUNDS = 4
"""How often each source is tried. A new holder may get its order later than the node that asks it."""
AVOID_SECONDS = 60.0
"""For this long after its failure, a source is tried last."""


class Fetcher:
    """The methods raise ResourceExhausted if the disk is full, and Unavailable if no holder delivers a blob."""

    def __init__(self, store: BlobStore, peers: Peers, arrivals: Arrivals, orders: Orders) -> None:
        self._store = store
        self._peers = peers
        self._arrivals = arrivals
        self._orders = orders
        self._calls: SharedCalls[None] = SharedCalls()
        self._slots = asyncio.Semaphore(PARALLEL_FETCHES)
        self._queues = WeakValueDictionary[str, asyncio.Lock]()
        """By image id."""
        self._large_fetches: set[Blob] = set()
        self._failed_at: dict[str, float] = {}

    async def fetch(self, order: ImageOrder, blob: Blob) -> None:
        """Make one blob local and verified. Callers that need the same blob share the work."""
        await self._calls.call(blob.digest, lambda: self._fetch(order, blob))

    async def fetch_all(self, order: ImageOrder, blobs: Iterable[Blob]) -> None:
        fetches = [asyncio.create_task(self.fetch(order, blob)) for blob in blobs]
        try:
            await asyncio.gather(*fetches)
        finally:
            for fetch in fetches:
                fetch.cancel()
            await asyncio.gather(*fetches, return_exceptions=True)

    async def _fetch(self, order: ImageOrder, blob: Blob) -> None:
        if self._store.has(blob.digest) and await asyncio.to_thread(self._store.verify, blob.digest):
            if self._store.size(blob.digest) != blob.size:
                raise Unavailable(f"the image states a wrong size for blob {blob.digest[:19]}: push it again")
            return
        backoff, rounds = Backoff(Random(), first=0.25, limit=4.0), 0
        while True:
            async with self._turn(order, blob), self._slots:
                errors = await self._try_sources(self._orders.latest(order), blob)
            if errors is None:
                self._store.expire(blob.digest)
                return
            rounds += not any(isinstance(error, Busy) for error in errors)
            if rounds == ROUNDS:
                reasons = "; ".join(error.message for error in errors) or "no other node holds the image"
                raise Unavailable(f"cannot fetch blob {blob.digest[:19]}: {reasons}")
            await asyncio.sleep(backoff.next())

    @asynccontextmanager
    async def _turn(self, order: ImageOrder, blob: Blob) -> AsyncIterator[None]:
        """Wait until the line has room for one more blob of the image, and count the blob during the block."""
        if blob.size > _SMALL_BLOB:
            async with self._queues.setdefault(order.image_id, asyncio.Lock()):
                while not self._has_room(order):  # noqa: ASYNC110 - threads count the bytes
                    await asyncio.sleep(_POLL)
            self._large_fetches.add(blob)
        try:
            yield
        finally:
            self._large_fetches.discard(blob)

    def _has_room(self, order: ImageOrder) -> bool:
        arrivals = (self._arrivals.get(blob.digest) for blob in self._large_fetches if blob in order.blobs)
        return all(arrival is not None and arrival.rate() >= LEAST_RATE for arrival in arrivals)

    async def _try_sources(self, order: ImageOrder, blob: Blob) -> list[Unavailable] | None:
        """Return None after a success, else the error of each source."""
        errors = []
        for source in sorted(order.sources, key=self._has_failed):
            try:
                await self._peers.fetch(source, order, blob)
            except Unavailable as error:
                self._failed_at[source.node_id] = time.monotonic()
                errors.append(error)
            else:
                return None
        return errors

    def _has_failed(self, source: ImageSource) -> bool:
        return time.monotonic() < self._failed_at.get(source.node_id, -AVOID_SECONDS) + AVOID_SECONDS
