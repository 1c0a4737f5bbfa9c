"""Passes the leader's orders about volumes and images to the node, and the node's reports to the leader."""

from dataclasses import replace

from core.codec import decode
from core.model import ImageOrder, ImageOrders, NodeImages, VolumeOrders
from proto import model_pb2
from worker.feeds.follower import Outbox, Receivers
from worker.images import Images
from worker.volumes import Volumes


class VolumesFollower:
    def __init__(self, volumes: Volumes) -> None:
        self._volumes = volumes

    def open(self, outbox: Outbox) -> Receivers:
        report = outbox.changes("volumes")
        return {"volumes": lambda message: self._volumes.offer(decode(VolumeOrders, message), report)}


class ImagesFollower:
    """The leader sends only changes, and `images` gets the complete orders."""

    def __init__(self, images: Images) -> None:
        self._images = images

    def open(self, outbox: Outbox) -> Receivers:
        orders: dict[str, ImageOrder] = {}
        report = outbox.changes("images", sent=NodeImages())

        def receive(message: model_pb2.ImageOrders) -> None:
            changes = decode(ImageOrders, message)
            for image_id in changes.removed:
                orders.pop(image_id, None)
            orders.update((order.image_id, order) for order in changes.orders)
            self._images.offer(replace(changes, complete=True, orders=tuple(orders.values()), removed=()), report)

        return {"images": receive}
