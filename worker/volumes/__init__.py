"""A node's part in keeping volumes: it reports them, follows the leader's orders, and runs the jobs that copy data."""

from collections.abc import Callable
from typing import Protocol

from core.model import NodeVolumes, VolumeOrders


class Volumes(Protocol):
    @property
    def features(self) -> tuple[str, ...]:
        """The present value of `NodeDescription.volume_features`."""
        ...

    def offer(self, orders: VolumeOrders, send: Callable[[NodeVolumes], None]) -> None:
        """Apply the orders in the background. Afterwards, call `send` with a report, and again after each change."""
        ...
