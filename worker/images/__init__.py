"""A node's part in keeping the cluster's images: it follows the leader's orders, and reports its copies.

The engine pulls from the daemon's endpoint on loopback (`endpoint.py`), so the engine decides which layers are missing.
The endpoint fetches each blob when the engine asks for it. Threads do the TLS, the hashes and the writes. The daemon
then tags the image, so its name in the engine depends neither on the port nor on the engine's image store. For the
cache of registries' images, the leader pulls and saves the image (`manager/images/downloads.py`, `downloads.py`). The
orders tell nodes to wait for it, and then name its copy.
"""

from collections.abc import Callable
from typing import Protocol

from core.model import ImageOrders, NodeImages, TaskSpec
from proto.streams_pb2 import ImageProgress


class Images(Protocol):
    def offer(self, orders: ImageOrders, send: Callable[[NodeImages], None]) -> None:
        """Apply the complete orders in the background. Call `send` with a report afterwards, and after each change."""
        ...

    def progress(self, spec: TaskSpec) -> ImageProgress | None:
        """Return how far the task's images have arrived; None unless the node is pulling or fetching one."""
        ...


class Puller(Protocol):
    async def pull(self, image: str, registry_auth: str, platform: str = "") -> str:
        """Add the image to `LocalImages`, and return its name there. Raises TaskError and TemporaryError."""
        ...
