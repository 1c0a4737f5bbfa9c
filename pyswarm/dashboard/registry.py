"""Reads the present digests of image tags from their registries, to find newer images."""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress

from core.errors import PyswarmError
from pyswarm.client.deployment.images import registry_path
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.daemon import Daemon

_KEPT_SECONDS = 600.0
"""A digest is not read again for this time, because Docker Hub counts each request as one of a few allowed pulls."""


class Registry:
    """Writes digests into `cluster.digests`, and calls `announce` after each one."""

    def __init__(self, daemon: Daemon, cluster: Cluster, announce: Callable[[], None]) -> None:
        self._daemon = daemon
        self._cluster = cluster
        self._announce = announce
        self._asked_at: dict[str, float] = {}
        self._reading: set[asyncio.Task[None]] = set()

    def look_up(self, image: str) -> None:
        """Start to read the digest that the tag of `image` has now. `image` has a tag and a digest."""
        now = time.monotonic()
        if now - self._asked_at.get(image, -_KEPT_SECONDS) < _KEPT_SECONDS:
            return
        self._asked_at[image] = now
        reading = asyncio.create_task(self._read(image))
        self._reading.add(reading)
        reading.add_done_callback(self._reading.discard)

    async def _read(self, image: str) -> None:
        """Read the digest. Do nothing if the registry cannot be read."""
        with suppress(PyswarmError):
            found = await self._daemon.get(registry_path(image.partition("@")[0]))
            self._cluster.digests[image] = found["Descriptor"]["digest"]
            self._announce()
