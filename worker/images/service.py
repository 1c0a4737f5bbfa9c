"""A node's images: it follows the leader's orders, provides images for tasks, and deletes what is no longer needed."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Collection, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path

from core.docker.images import engine_name, images_of, is_cluster_image, without_tag
from core.errors import NotFound, PyswarmError
from core.faults import keep_running
from core.logs import logger
from core.model import ImageOrder, ImageOrders, NodeImages, TaskSpec
from core.transport.streams import Stream
from identity.credentials import Credentials
from proto.streams_pb2 import ImageProgress, ImageProgressRequest, StreamFrame
from worker.bulk.port import BulkPort
from worker.images.arrivals import Arrivals
from worker.images.cleaning import Cleaner
from worker.images.downloads import Downloads
from worker.images.endpoint import Endpoint
from worker.images.engine_copies import EngineCopies
from worker.images.fetcher import Fetcher
from worker.images.holder import Holder
from worker.images.local import LocalImages
from worker.images.orders import Orders
from worker.images.peers import Peers
from worker.images.store import BlobStore
from worker.images.synced_layers import SyncedLayers
from worker.task_errors import TaskError, TemporaryError

CHECK_INTERVAL = 60.0
"""Seconds between checks for blobs and images that have disappeared or can be deleted."""
UPLOAD_SECONDS = 3600.0
"""An uploaded blob that belongs to no image is kept for this long."""
ORDER_WAIT = 10.0
DOWNLOAD_WAIT = 1800.0
"""The longest wait for the leader's download of an image, after which a node pulls it from the registry."""

log = logger("worker.images")


class ImageService:
    """Implements `worker.images.Images` and `Puller`. `is_connected` says whether the node has a session.

    For `certificates`, see `Endpoint`.
    """

    def __init__(
        self,
        folder: Path,
        build_pieces: Path,
        images: LocalImages,
        layers: SyncedLayers,
        credentials: Credentials,
        port: BulkPort,
        is_connected: Callable[[], bool],
        certificates: Path | None = None,
    ) -> None:
        loop = asyncio.get_running_loop()
        self._changed = asyncio.Event()
        self._engine_changed = asyncio.Event()
        self.store = BlobStore(folder, lambda: loop.call_soon_threadsafe(self._changed.set))
        self._is_connected = is_connected
        self._orders = Orders()
        self._pinned: list[ImageOrder] = []
        self._send: Callable[[NodeImages], None] = lambda _: None
        self._images = images
        self._layers = layers
        self.downloads = Downloads(credentials.identity.node_id, images, layers, self.store)
        self._arrivals = Arrivals(self.store)
        self._peers = Peers(credentials, port, self.store, self._arrivals, self._orders.held)
        self._fetcher = Fetcher(self.store, self._peers, self._arrivals, self._orders)
        self._endpoint = Endpoint(self.store, self._fetcher, certificates)
        self._copies = EngineCopies(images, self._endpoint, self._changed.set)
        self._holder = Holder(self.store, self._fetcher, self._orders, self._changed.set)
        self._cleaner = Cleaner(images, layers.folder, folder, build_pieces, self._ask_for_needed)
        self._clean_ups = 0
        self._needed_images: asyncio.Future[Collection[str]] = loop.create_future()

    def offer(self, orders: ImageOrders, send: Callable[[NodeImages], None]) -> None:
        is_first = not self._orders.are_known
        new = self._orders.replace(orders)
        if is_first or orders.deleted:
            self._engine_changed.set()
        for digest in {blob.digest for order in new for blob in order.blobs}:
            self.store.expire(digest)
        if orders.needed is not None and not self._needed_images.done():
            self._needed_images.set_result(orders.needed.names)
        self._send = send
        self._changed.set()

    def last_copies(self) -> list[str]:
        """Return the names of the images that only this node has, according to the leader's latest orders."""
        return sorted(engine_name(order.reference) for order in self._orders.all if order.is_last_copy)

    async def pull(self, image: str, registry_auth: str, platform: str = "") -> str:
        self._cleaner.check_now()
        try:
            if is_cluster_image(image):
                return await self._pull(await self._order(image), platform)
        except PyswarmError as error:
            raise TaskError(error.message) from error
        try:
            if not platform and (order := await self._cached(image, registry_auth)):
                return await self._pull(order, platform)
        except (PyswarmError, TaskError) as error:
            log.warning(
                "the cached image cannot be fetched; pulling it from its registry", image=image, reason=str(error)
            )
        async with self._layers.pulling():
            with self._arrivals.of(image) as arrival:
                return await self._images.pull(image, registry_auth, platform, arrival.set_received)

    def progress(self, spec: TaskSpec) -> ImageProgress | None:
        container = spec.container
        if (pull := self._arrivals.get(container.image)) is not None:
            return ImageProgress(stored=pull.received, rate=round(pull.rate()))
        references = {*images_of(spec), self._orders.cached.get((container.image, container.registry_auth))}
        blobs = {blob for order in self._pinned if order.reference in references for blob in order.blobs}
        return self._arrivals.progress(blobs) if blobs else None

    @asynccontextmanager
    async def local(self, reference: str) -> AsyncIterator[BlobStore]:
        """Make the image's blobs local and verified until the block ends. Raises PyswarmError and TemporaryError."""
        order = await self._order(reference)
        with self._pin(order):
            await self._fetcher.fetch_all(order, order.blobs)
            yield self.store

    async def fetch(self, order: ImageOrder) -> None:
        """Make the order's blobs local and verified, and keep them like uploaded blobs. Raises PyswarmError."""
        with self._pin(order):
            await self._fetcher.fetch_all(order, order.blobs)
            for blob in order.blobs:
                self.store.touch(blob.digest)

    async def serve_progress(self, request: ImageProgressRequest, stream: Stream) -> None:
        """Tell a manager how much of an image this node has. Without an order for it, that is nothing."""
        order = self._orders.get(request.image_id)
        progress = self._arrivals.progress(order.blobs if order is not None else ())
        await stream.send(StreamFrame(image_progress=progress))

    async def run(self) -> None:
        """Run until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(keep_running("the sync of layers", self._layers.run))
            await self._orders.until(lambda: self._orders.are_known or None)
            group.create_task(keep_running("the server of blobs", self._serve))
            group.create_task(keep_running("the check of blobs", self._holder.scrub))
            group.create_task(keep_running("the clean-up of the engine's images", self._clean_engine))
            group.create_task(keep_running("the freeing of disk space", self._cleaner.run))
            group.create_task(keep_running("the storage of images", self._reconcile))

    async def close(self) -> None:
        await self._endpoint.close()
        self._peers.close()

    async def _pull(self, order: ImageOrder, platform: str) -> str:
        with self._pin(order):
            async with self._layers.pulling():
                return await self._copies.pull(order, platform)

    async def _cached(self, image: str, registry_auth: str) -> ImageOrder | None:
        """Return the order of the cluster's copy of a registry's image, if any. Wait while the leader downloads it."""
        key, end = (image, registry_auth), time.monotonic() + DOWNLOAD_WAIT
        while self._orders.cached.get(key) == "" and self._is_connected() and time.monotonic() < end:
            with suppress(TimeoutError):
                async with asyncio.timeout(ORDER_WAIT):
                    await self._orders.until(lambda: self._orders.cached.get(key) != "" or None)
        return self._orders.find(self._orders.cached.get(key, ""))

    async def _order(self, image: str) -> ImageOrder:
        """Raises TemporaryError without a manager, and NotFound if the leader sends no order for the image."""
        with suppress(TimeoutError):
            async with asyncio.timeout(ORDER_WAIT):
                return await self._orders.until(lambda: self._orders.find(without_tag(image)))
        if not self._is_connected():
            raise TemporaryError(f"waiting for a manager, which knows the holders of image {image}")
        raise NotFound("the cluster does not store it; deploy the stack again, or run `pyswarm image push`")

    async def _ask_for_needed(self) -> Collection[str]:
        self._needed_images = asyncio.get_running_loop().create_future()
        self._clean_ups += 1
        self._changed.set()
        return await self._needed_images

    async def _serve(self) -> None:
        await self._orders.until(lambda: next((order for order in self._orders.all if order.held_since), None))
        await self._peers.serve()

    async def _reconcile(self) -> None:
        async with asyncio.TaskGroup() as group:
            while True:
                await _wait(self._changed)
                stored = await asyncio.to_thread(self.store.sizes)
                clean_up = 0 if self._needed_images.done() else self._clean_ups
                statuses = self._holder.reconcile(stored, group)
                self._send(NodeImages(statuses, tuple(sorted(self._copies.names)), clean_up))
                unused = stored.keys() - self._needed()
                if self._is_connected() and self.store.discard(unused, before=time.time() - UPLOAD_SECONDS):
                    await asyncio.to_thread(self.store.empty_trash)

    def _needed(self) -> set[str]:
        """Return the digests of held and pinned images, and of used images that the engine does not have."""
        names = self._copies.names
        orders = [order for order in self._orders.all if order.held_since or engine_name(order.reference) not in names]
        return {blob.digest for order in (*orders, *self._pinned) for blob in order.blobs}

    @contextmanager
    def _pin(self, order: ImageOrder) -> Iterator[None]:
        self._pinned.append(order)
        try:
            yield
        finally:
            self._pinned.remove(order)

    async def _clean_engine(self) -> None:
        await self._layers.recover()
        is_listed = False
        while True:
            await _wait(self._engine_changed)
            if is_listed and not (self._copies.names or self._orders.all):
                continue
            with suppress(TaskError, TemporaryError):
                await self._copies.refresh()
                is_listed = True
                if self._is_connected():
                    requested = {engine_name(order.reference) for order in self._orders.all}
                    await self._copies.remove(self._copies.names.intersection(self._orders.deleted) - requested)
            self._changed.set()


async def _wait(event: asyncio.Event) -> None:
    """Wait until the event is set, but at most CHECK_INTERVAL. Then clear it."""
    with suppress(TimeoutError):
        async with asyncio.timeout(CHECK_INTERVAL):
            await event.wait()
    event.clear()
