"""The leader's downloads of images from registries into the cluster."""

import asyncio
import os
from collections.abc import Callable
from random import Random
from typing import Protocol

from core.backoff import Backoff
from core.clock import Clock
from core.docker.image_cache import cache_name
from core.docker.images import KEY_BYTES
from core.faults import describe
from core.ids import IdSource
from core.logs import logger
from core.model import Image
from manager.images.cache import find_cached, grant_access, may_use
from manager.images.catalog import add_image
from manager.images.holders import copies_of, copying
from manager.images.manifests import LocalBlobs, read_image
from manager.state.replicator import Replicator
from manager.state.store import Transaction, View

PARALLEL_DOWNLOADS = 2
RETRY_DELAY = 30.0
"""The least time between two downloads of an image, in seconds. It grows to an hour: registries limit pulls."""

log = logger("manager.images")


class Downloader(LocalBlobs, Protocol):
    """This manager's engine and blob store. The methods raise PyswarmError."""

    async def check_access(self, origin: str, registry_auth: str) -> None:
        """Ask the registry for the image's manifest."""
        ...

    async def download(self, origin: str, registry_auth: str) -> str:
        """Check the access, write the image into the blob store, and return the digest of its new manifest."""
        ...


class ImageDownloads:
    """Lasts for one term. `on_change` is called when `find` may have new results."""

    def __init__(
        self,
        view: View,
        replicator: Replicator,
        clock: Clock,
        ids: IdSource,
        downloader: Downloader | None,
        on_change: Callable[[], None],
    ) -> None:
        self._view = view
        self._replicator = replicator
        self._clock = clock
        self._ids = ids
        self._downloader = downloader
        self._on_change = on_change
        self._jobs: dict[tuple[str, str], asyncio.Task[None]] = {}
        """A job lasts until the next attempt is allowed."""
        self._awaited: set[tuple[str, str]] = set()
        self._backoffs: dict[tuple[str, str], Backoff] = {}
        """For each image and credentials whose last download has failed."""
        self._slots = asyncio.Semaphore(PARALLEL_DOWNLOADS)
        self._locks: dict[str, asyncio.Lock] = {}

    def find(self, origin: str, registry_auth: str) -> tuple[Image | None, bool]:
        """Return the cached image if these credentials may use it; else begin its download.

        The second value is whether nodes should wait for the download. They do not wait for retries.
        """
        image, key = self._available(origin), (origin, registry_auth)
        if image is not None and may_use(image, registry_auth):
            return image, False
        if key not in self._jobs and self._downloader is not None:
            self._jobs[key] = asyncio.create_task(self._run(self._downloader, origin, registry_auth))
            if key not in self._backoffs:
                self._awaited.add(key)
        return None, key in self._awaited

    def close(self) -> None:
        self._downloader = None
        for job in self._jobs.values():
            job.cancel()

    def _available(self, origin: str) -> Image | None:
        image = find_cached(self._view, origin)
        return image if image is not None and (copies_of(self._view, image) or copying(self._view, image)) else None

    async def _run(self, downloader: Downloader, origin: str, registry_auth: str) -> None:
        key, delay = (origin, registry_auth), RETRY_DELAY
        try:
            async with self._locks.setdefault(origin, asyncio.Lock()), self._slots:
                await self._store(downloader, origin, registry_auth)
            self._backoffs.pop(key, None)
        except Exception as error:
            log.warning("an image is not cached; nodes pull it from its registry", image=origin, reason=describe(error))
            delay += self._backoffs.setdefault(key, Backoff(Random(), first=RETRY_DELAY, limit=3600.0)).next()
        finally:
            self._awaited.discard(key)
            self._on_change()
        await asyncio.sleep(delay)
        del self._jobs[key]
        if all(other != origin for other, _ in self._jobs):
            del self._locks[origin]
        self._on_change()

    async def _store(self, downloader: Downloader, origin: str, registry_auth: str) -> None:
        if (image := self._available(origin)) is not None:
            await downloader.check_access(origin, registry_auth)
            image_id, now = image.id, self._clock.now()
            await self._replicator.update(lambda tx: grant_access(tx, image_id, origin, registry_auth, now))
            return
        spec = await read_image(cache_name(origin), await downloader.download(origin, registry_auth), downloader.read)
        new_id, key, now = self._ids(), os.urandom(KEY_BYTES), self._clock.now()

        def add(tx: Transaction) -> None:
            grant_access(tx, add_image(tx, new_id, key, spec, downloader.node_id, now), origin, registry_auth, now)

        await self._replicator.update(add)
