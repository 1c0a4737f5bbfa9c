"""Makes blobs local: it verifies those in the store, and fetches the others from the image's holders."""

import asyncio
import time
from collections.abc import Iterable
from random import Random

from core.backoff import Backoff
from core.errors import Unavailable
from core.model import Blob, ImageOrder, ImageSource
from worker.images.orders import Orders
from worker.images.peers import Busy, Peers
from worker.images.shared_calls import SharedCalls
from worker.images.store import BlobStore

PARALLEL_FETCHES = 6
ROUNDS = 4
"""How often each source is tried. A new holder may get its order later than the node that asks it."""
AVOID_SECONDS = 60.0
"""For this long after its failure, a source is tried last."""


class Fetcher:
    """The methods raise ResourceExhausted if the disk is full, and Unavailable if no holder delivers a blob."""

    def __init__(self, store: BlobStore, peers: Peers, orders: Orders) -> None:
        self._store = store
        self._peers = peers
        self._orders = orders
        self._calls: SharedCalls[None] = SharedCalls()
        self._slots = asyncio.Semaphore(PARALLEL_FETCHES)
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
            async with self._slots:
                errors = await self._try_sources(self._orders.latest(order), blob)
            if errors is None:
                self._store.expire(blob.digest)
                return
            rounds += not any(isinstance(error, Busy) for error in errors)
            if rounds == ROUNDS:
                reasons = "; ".join(error.message for error in errors) or "no other node holds the image"
                raise Unavailable(f"cannot fetch blob {blob.digest[:19]}: {reasons}")
            await asyncio.sleep(backoff.next())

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
