"""Nodes with a real image service and relay on loopback addresses. The test gives the leader's orders."""

import asyncio
import hashlib
import random
import shutil
import tempfile
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

from core.docker.images import cluster_reference, ticket_for
from core.model import Blob, ImageOrder, ImageOrders, ImageSource, ImageStatus, NodeImages
from identity.credentials import Credentials
from tests.support.servers.relays import Relays
from tests.support.waiting import eventually
from worker.bulk.port import BulkPort
from worker.engine.calls import Engine
from worker.executor.docker.images import DockerImages
from worker.executor.native.images.layers import PodmanLayers
from worker.executor.native.images.podman import Podman
from worker.images.service import ImageService
from worker.images.synced_layers import SyncedLayers


def blob_of(data: bytes) -> Blob:
    return Blob("sha256:" + hashlib.sha256(data).hexdigest(), len(data))


class StoredImage:
    """An image whose blobs have the given data."""

    def __init__(self, name: str, *contents: bytes) -> None:
        self.name = name
        self.contents = {blob_of(data): data for data in contents}
        self.blobs = tuple(self.contents)
        self.reference = cluster_reference(name, self.blobs[0].digest)
        self.key = random.randbytes(32)

    def order(self, node: int, *sources: int, holds: bool = False) -> ImageOrder:
        return ImageOrder(
            image_id=self.name,
            reference=self.reference,
            blobs=self.blobs,
            sources=tuple(ImageSource(f"node{source}", f"127.0.0.{source}") for source in sources),
            ticket=ticket_for(self.key, f"node{node}"),
            key=self.key if holds else b"",
            held_since=int(holds),
        )


class ImageNode:
    def __init__(self, relays: Relays, number: int, credentials: Credentials) -> None:
        self.number = number
        self.is_connected = True
        self.reports: list[NodeImages] = []
        self.folder = relays.path(number).with_name("blobs")
        port = BulkPort(credentials, relays.path(number), relays.relay_port)
        self._engine = Engine("unix:///none")
        images = DockerImages(self._engine, self.folder.with_name("pulls"), self.folder.with_name("builds"))
        layers = SyncedLayers(self.folder.with_name("layers.json"), PodmanLayers(Podman(self.folder / "none")))
        self.service = ImageService(
            self.folder, self.folder.with_name("pieces"), images, layers, credentials, port, lambda: self.is_connected
        )
        self.store = self.service.store
        self.running = asyncio.create_task(self.service.run())

    def put(self, *contents: bytes) -> None:
        for data in contents:
            with self.store.writer(blob_of(data).digest, len(data)) as writer:
                writer.write(data)
                writer.commit()

    def offer(self, *orders: ImageOrder) -> None:
        self.reports.clear()
        self.service.offer(ImageOrders(complete=True, orders=orders), self.reports.append)

    async def hold(self, image: StoredImage, *sources: int) -> None:
        """Upload the image to this node, and make the node a holder."""
        self.offer()
        self.put(*image.contents.values())
        self.offer(image.order(self.number, *sources, holds=True))
        await self.until(lambda status: status.is_complete)

    async def until(self, condition: Callable[[ImageStatus], object]) -> ImageStatus:
        """Return the status of the only held image, once it meets the condition."""
        await eventually("the node reports", lambda: self.reports and condition(self.reports[-1].images[0]))
        return self.reports[-1].images[0]

    async def stop(self) -> None:
        self.running.cancel()
        await asyncio.wait([self.running])
        await self.service.close()
        await self._engine.close()


class ImageNodes(Relays):
    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.nodes: list[ImageNode] = []

    def path(self, node: int) -> Path:
        (self.folder / str(node)).mkdir(exist_ok=True)
        return self.folder / str(node) / "relay.sock"

    async def add(self, number: int, *, relay: bool = False, credentials: Credentials | None = None) -> ImageNode:
        """Start a node. Only a node with a relay can serve."""
        if relay:
            await self.start(number)
        self.nodes.append(ImageNode(self, number, credentials or self.issuer.credentials(f"node{number}")))
        return self.nodes[-1]


@asynccontextmanager
async def image_nodes() -> AsyncIterator[ImageNodes]:
    nodes = ImageNodes(Path(tempfile.mkdtemp(prefix="images-")))
    try:
        yield nodes
    finally:
        for node in nodes.nodes:
            await node.stop()
        await nodes.close()
        shutil.rmtree(nodes.folder)
