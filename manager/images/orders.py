"""Computes what a node must know about an image, and stores what holders report."""

import zlib
from dataclasses import replace

from core.docker.images import reference_of, ticket_for
from core.model import Image, ImageHolder, ImageOrder, ImageSource, ImageStatus
from manager.images.holders import has_last_copy, is_up
from manager.state.store import Transaction, View


def order_for(view: View, image: Image, node_id: str) -> ImageOrder:
    def rank(holder: ImageHolder) -> tuple[bool, bool, int]:
        spread = zlib.crc32(f"{node_id} {holder.node_id}".encode())  # different nodes begin with different holders
        return not is_up(view.node(holder.node_id)), not holder.is_complete, spread

    own = holder_of(image, node_id)
    others = (view.node(holder.node_id) for holder in sorted(image.holders, key=rank) if holder is not own)
    return ImageOrder(
        image_id=image.id,
        reference=reference_of(image.spec),
        blobs=image.spec.blobs,
        sources=tuple(ImageSource(node.id, node.status.addr) for node in others if node is not None),
        ticket=ticket_for(image.key, node_id),
        key=image.key if own is not None else b"",
        held_since=own.since if own is not None else 0,
        is_last_copy=has_last_copy(view, image, node_id),
    )


def holder_of(image: Image, node_id: str) -> ImageHolder | None:
    return next((holder for holder in image.holders if holder.node_id == node_id), None)


def with_status(image: Image, node_id: str, status: ImageStatus) -> Image:
    """Return the image with the state of this node's copy. A status for an earlier order changes nothing."""
    own = holder_of(image, node_id)
    if own is None or own.since != status.held_since:
        return image
    reported = replace(own, is_complete=status.is_complete, error="" if status.is_complete else status.error)
    return replace(image, holders=tuple(reported if holder is own else holder for holder in image.holders))


def record_status(tx: Transaction, node_id: str, status: ImageStatus) -> None:
    image = tx.get(Image, status.image_id)
    if image is not None and (changed := with_status(image, node_id, status)) != image:
        tx.update(changed)
