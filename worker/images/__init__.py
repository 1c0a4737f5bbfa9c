"""A node's part in keeping the cluster's images: it follows the leader's orders, and reports its copies."""

from collections.abc import Callable
from typing import Protocol

from core.model import ImageOrders, NodeImages


class Images(Protocol):
    def offer(self, orders: ImageOrders, send: Callable[[NodeImages], None]) -> None:
        """Apply the complete orders in the background. Call `send` with a report afterwards, and after each change."""
        ...


class Puller(Protocol):
    async def pull(self, image: str, registry_auth: str, platform: str = "") -> str:
        """Add the image to `LocalImages`, and return its name there. Raises TaskError and TemporaryError."""
        ...
