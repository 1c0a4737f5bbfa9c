"""The leader's loop that makes the router's default image, and makes it again if it is lost, outdated or unusable."""

import asyncio
import os
from collections.abc import Callable
from contextlib import suppress

from core.clock import Clock
from core.docker import oci
from core.docker.images import KEY_BYTES
from core.errors import PyswarmError
from core.ids import new_id
from core.logs import logger
from core.model import Gateway, Image, Node, Router, Service
from core.settings.service import settings_of
from manager.images.holders import is_candidate
from manager.images.manifests import LocalBlobs, read_image
from manager.routing.haproxy_files import HostProxy, find_haproxy, image_blobs
from manager.routing.image import (
    IMAGE_NAME,
    default_image,
    is_upgrade,
    lacks_image,
    needs_architecture_of,
    set_default_image,
)
from manager.routing.settings import change_router, router_of, router_user
from manager.rules.nodes import node_changed
from manager.state.replicator import Replicator
from manager.state.store import Commit, Event, Store

UPGRADE_INTERVAL = 600.0
"""Seconds between checks whether the host's packages were updated."""
RETRY_DELAY = 0.5
_LONGEST_DELAY = 20.0

log = logger("manager.routing")


class RouterImageMaker:
    def __init__(
        self,
        store: Store,
        replicator: Replicator,
        clock: Clock,
        blobs: LocalBlobs,
        find: Callable[[], HostProxy] = find_haproxy,
    ) -> None:
        self._store = store
        self._replicator = replicator
        self._clock = clock
        self._blobs = blobs
        self._find = find

    async def check(self) -> None:
        """Raise FailedPrecondition if this host has no usable HAProxy."""
        await asyncio.to_thread(self._find)

    async def renew(self) -> None:
        """Replace the default image by one of this host's HAProxy, even if it is older. Raises PyswarmError."""
        await self._make(await asyncio.to_thread(self._find))

    async def run(self) -> None:
        """Run until cancelled. Call this only on the leader."""
        changed, now = asyncio.Event(), asyncio.get_running_loop().time

        def take(commit: Commit) -> None:
            if commit.restored or any(map(self._concerns, commit.events)):
                changed.set()

        unwatch, upgrade_at, delay = self._store.watch(take), now(), RETRY_DELAY
        try:
            while True:
                changed.clear()
                if is_due := now() >= upgrade_at:
                    upgrade_at = now() + UPGRADE_INTERVAL
                is_lacking = lacks_image(self._store) or needs_architecture_of(self._store, self._blobs.node_id)
                if is_lacking and router_user(self._store):
                    if self._is_ready():
                        await self._provide()
                    await asyncio.sleep(delay)
                    delay = min(2 * delay, _LONGEST_DELAY)
                    continue
                delay = RETRY_DELAY
                if is_due and not is_lacking and not router_of(self._store).spec.image:
                    await self._upgrade()
                with suppress(TimeoutError):
                    async with asyncio.timeout(max(0.0, upgrade_at - now())):
                        await changed.wait()
        finally:
            unwatch()

    def _concerns(self, event: Event) -> bool:
        item = event.object
        if isinstance(item, Service):
            return bool(settings_of(item.spec).routes)
        if isinstance(item, Node):  # it may have had the last copy, or have been the last one that can run the image
            return node_changed(event) and default_image(self._store) is not None
        return isinstance(item, Router | Image | Gateway)

    def _is_ready(self) -> bool:
        """Return whether this node can hold an image."""
        node = self._store.node(self._blobs.node_id)
        return node is not None and is_candidate(node)

    async def _provide(self) -> None:
        try:
            await self.renew()
        except PyswarmError as error:
            reason = error.message
            if reason != router_of(self._store).image_error:
                log.warning("the router has no image", reason=reason)
                with suppress(PyswarmError):  # the next attempt stores it
                    await self._replicator.update(lambda tx: change_router(tx, image_error=reason))

    async def _upgrade(self) -> None:
        try:
            proxy = await asyncio.to_thread(self._find)
            if is_upgrade(self._store, proxy.build):
                await self._make(proxy)
        except PyswarmError as error:
            log.info("the router keeps its image", reason=error.message)

    async def _make(self, proxy: HostProxy) -> None:
        blobs = await asyncio.to_thread(image_blobs, proxy)
        for blob in blobs:
            await self._blobs.write(blob)
        spec = await read_image(IMAGE_NAME, oci.digest_of(blobs[-1]), self._blobs.read)
        image_id, key, node_id, now = new_id(), os.urandom(KEY_BYTES), self._blobs.node_id, self._clock.now()
        await self._replicator.update(lambda tx: set_default_image(tx, image_id, key, spec, proxy.build, node_id, now))
        log.info("the router's image was made from this host's HAProxy", version=proxy.build.version)
