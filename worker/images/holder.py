"""Completes and checks the copies of the images that this node must hold."""

import asyncio
from collections.abc import Callable
from random import Random

from core.backoff import Backoff
from core.errors import PyswarmError
from core.logs import logger
from core.model import Blob, ImageOrder, ImageStatus
from worker.images.fetcher import Fetcher
from worker.images.orders import Orders
from worker.images.store import BlobStore

FIRST_SCRUB = 600.0
SCRUB_INTERVAL = 24 * 3600.0
SCRUB_RATE = 20e6
"""The average speed at which the scrub reads, in bytes per second."""

log = logger("worker.images")


class Holder:
    """`on_change` is called when `reconcile` may have a new result."""

    def __init__(self, store: BlobStore, fetcher: Fetcher, orders: Orders, on_change: Callable[[], None]) -> None:
        self._store = store
        self._fetcher = fetcher
        self._orders = orders
        self._on_change = on_change
        self._jobs: dict[str, asyncio.Task[None]] = {}
        self._errors: dict[tuple[str, int], str] = {}
        """By image id and `held_since`."""

    def reconcile(self, stored: dict[str, int], group: asyncio.TaskGroup) -> tuple[ImageStatus, ...]:
        """Fetch in `group` what `stored` (sizes by digest) lacks, and return the state of each copy."""
        held = [order for order in self._orders.all if order.held_since]
        incomplete = {
            order.image_id: order for order in held if any(stored.get(blob.digest) != blob.size for blob in order.blobs)
        }
        for image_id, job in tuple(self._jobs.items()):
            if image_id not in incomplete or job.done():
                self._jobs.pop(image_id).cancel()
        for image_id in incomplete.keys() - self._jobs.keys():
            self._jobs[image_id] = group.create_task(self._complete(incomplete[image_id]))
        current = set(map(_key, incomplete.values()))
        self._errors = {key: error for key, error in self._errors.items() if key in current}
        return tuple(
            ImageStatus(*_key(order), order.image_id not in incomplete, self._errors.get(_key(order), ""))
            for order in held
        )

    async def scrub(self) -> None:
        """Read all blobs once a day, until cancelled. The store removes damaged ones, and they are fetched again."""
        await asyncio.sleep(FIRST_SCRUB)
        while True:
            blobs = list((await asyncio.to_thread(self._store.sizes)).items())
            Random().shuffle(blobs)  # a daemon that restarts often would never reach the last ones
            for digest, size in blobs:
                await asyncio.to_thread(self._store.verify, digest)
                await asyncio.sleep(size / SCRUB_RATE)
            await asyncio.sleep(SCRUB_INTERVAL)

    async def _complete(self, order: ImageOrder) -> None:
        backoff = Backoff(Random(), first=2.0, limit=60.0)
        while True:
            order = self._orders.latest(order)
            try:
                await self._fetcher.fetch_all(order, self._missing(order))
            except PyswarmError as error:
                log.warning("the copy of an image is incomplete", image=order.reference, reason=error.message)
                # The first error stays, because each change of the report is an entry of the Raft log.
                self._errors.setdefault(_key(order), error.message)
                self._on_change()
                await asyncio.sleep(backoff.next())
            else:
                self._on_change()
                return

    def _missing(self, order: ImageOrder) -> list[Blob]:
        return [blob for blob in order.blobs if self._store.size(blob.digest) != blob.size]


def _key(order: ImageOrder) -> tuple[str, int]:
    return order.image_id, order.held_since
