"""Turns uploaded blobs into an image of the cluster, and waits for its first copies."""

import asyncio
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace

from core.clock import SECOND
from core.docker.images import MAX_MANIFEST, check_name, cluster_reference
from core.errors import AlreadyExists, InvalidArgument, NotFound, Unavailable
from core.model import AddedImage, Blob, Image, ImageSpec
from core.words import shortened
from manager.images import findings, holders
from manager.images.catalog import check_labels, source_of
from manager.images.manifests import read_image
from manager.images.orders import order_for
from manager.images.push_watch import PushWatch
from manager.state.store import View
from pyswarm.daemon.api.image_progress import ask_holders
from pyswarm.daemon.node_api import NodeApi

_POLL = 0.02
_ASK_PERIOD = 10.0
"""Seconds between two requests for the holders' progress. Most pushes end before the first."""
_LONGEST_LIST = 800


class BlobsMissing(AlreadyExists):
    """Reported as a conflict (409), after which the client uploads the blobs again."""

    def __init__(self, digests: Iterable[str]) -> None:
        super().__init__(f"blobs are missing in the cluster: {shortened(', '.join(digests), _LONGEST_LIST)}")


async def push(node: NodeApi, name: str, tag: str, digest: str, labels: Mapping[str, str]) -> AddedImage:
    """Store the image with the manifest or index `digest`, and return once it has its first copies.

    After an error, `tag` stays with its former image, and the uploaded blobs stay for another attempt.
    """
    cluster = node.control()
    check_name(name, tag)
    check_labels(labels)
    view, _ = await cluster.read_state()
    known = view.named(Image, cluster_reference(name, digest))
    is_stored = known is not None and bool(holders.copies_of(view, known))
    spec = known.spec if known is not None and is_stored else await _collect(node, view, name, digest)
    added = await cluster.add_image(replace(spec, labels=frozendict(labels)), node.status().node_id)
    try:
        await _wait_for_copies(node, added.id, holders.copy_time(spec) / SECOND)
    except Unavailable as error:
        if not added.warnings:
            raise
        # The next attempt deletes nothing, so it cannot report this.
        raise Unavailable(f"{error.message}. Also, {'; '.join(added.warnings)}") from None
    await cluster.tag_image(added.id, tag, labels)
    return added


async def make_local(node: NodeApi, view: View, digests: Collection[str]) -> None:
    """Fetch the blobs that this node lacks from the holders of any image. Raises BlobsMissing and Unavailable."""
    images, node_id = node.images(), node.status().node_id
    sources = {digest: source_of(view, digest) for digest in digests if not images.store.touch(digest)}
    if lost := [digest for digest, image in sources.items() if image is None]:
        raise BlobsMissing(lost)
    wanted: dict[str, list[Blob]] = defaultdict(list)
    orders = {}
    for digest, image in sources.items():
        assert image is not None
        orders[image.id] = order_for(view, image, node_id)
        wanted[image.id] += (blob for blob in image.spec.blobs if blob.digest == digest)
    for image_id, order in orders.items():
        await images.fetch(replace(order, blobs=tuple(wanted[image_id])))


async def _collect(node: NodeApi, view: View, name: str, digest: str) -> ImageSpec:
    """Check the image, and bring all its blobs to this node, which becomes its first holder."""
    store = node.images().store

    async def read(document: str) -> bytes:
        await make_local(node, view, [document])
        try:
            return await asyncio.to_thread(store.read, document, MAX_MANIFEST)
        except NotFound:
            raise BlobsMissing([document]) from None

    spec = await read_image(name, digest, read)
    await make_local(node, view, [blob.digest for blob in spec.blobs])
    for blob in spec.blobs:
        if (size := store.size(blob.digest)) is None:
            raise BlobsMissing([blob.digest])
        if size != blob.size:
            raise InvalidArgument(f"blob {blob.digest} has {size} bytes, but the manifest says {blob.size}")
    return spec


async def _wait_for_copies(node: NodeApi, image_id: str, copy_time: float) -> None:
    clock = asyncio.get_running_loop().time
    watch = PushWatch(copy_time, clock())
    asked_at = clock()
    while True:
        view, _ = await node.control().read_state()
        image = view.get(Image, image_id)
        if image is None:
            raise NotFound("the image was removed during the push: push it again")
        copies, needed = len(holders.copies_of(view, image)), holders.first_copies(view, image)
        if copies >= needed:
            return
        watch.note_copying([holder.node_id for holder in holders.copying(view, image)], clock())
        if watch.has_failed(clock()):
            causes = "; ".join(findings.causes(view, image)) or "no other node receives it"
            raise Unavailable(
                f"image {image.spec.name} has {copies} of the {needed} copies that a push needs: {causes}. "
                "Fix this, and push again"
            )
        if clock() >= asked_at + _ASK_PERIOD:
            progress = await ask_holders(node.streams(), view, image)
            asked_at = clock()
            watch.note_stored({node_id: item.stored for node_id, item in progress.items()}, asked_at)
        await asyncio.sleep(_POLL)
