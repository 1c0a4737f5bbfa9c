"""The leader's latest orders about images."""

import asyncio
from collections.abc import Callable, Collection

from core.model import ImageOrder, ImageOrders


class Orders:
    """The orders are only in memory. A node without them deletes nothing, and starts the images of its engine."""

    def __init__(self) -> None:
        self.are_known = False
        self.deleted: Collection[str] = ()
        self.cached: dict[tuple[str, str], str] = {}
        """`CachedImage.reference` by image and credentials."""
        self._by_id: dict[str, ImageOrder] = {}
        self._changed = asyncio.Event()

    @property
    def all(self) -> Collection[ImageOrder]:
        return self._by_id.values()

    def replace(self, orders: ImageOrders) -> list[ImageOrder]:
        """Return the orders of images that had none."""
        new = [order for order in orders.orders if order.image_id not in self._by_id]
        self._by_id = {order.image_id: order for order in orders.orders}
        self.deleted = orders.deleted
        self.cached = {(item.image, item.registry_auth): item.reference for item in orders.cached}
        self.are_known = True
        self._changed.set()
        self._changed = asyncio.Event()
        return new

    def find(self, reference: str) -> ImageOrder | None:
        return next((order for order in self.all if order.reference == reference), None)

    def latest(self, order: ImageOrder) -> ImageOrder:
        """Return the current order for the same image, which may name other sources; `order` if there is none."""
        return self._by_id.get(order.image_id, order)

    def get(self, image_id: str) -> ImageOrder | None:
        return self._by_id.get(image_id)

    def held(self, image_id: str) -> ImageOrder | None:
        order = self.get(image_id)
        return order if order is not None and order.held_since else None

    async def until[T](self, find: Callable[[], T | None]) -> T:
        """Return the first result of `find` that is not None. It is called again after each change."""
        while (found := find()) is None:
            await self._changed.wait()
        return found
