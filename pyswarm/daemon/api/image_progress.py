"""Asks nodes how much of an image they have received. The managers do not store this."""

import asyncio
from contextlib import suppress

from core.errors import PyswarmError
from core.model import Image
from manager.images.holders import copying
from manager.state.store import View
from proto.streams_pb2 import ImageProgress, ImageProgressRequest, StreamRequest
from pyswarm.daemon.node_api import NodeStreams

_TIMEOUT = 10.0
"""Seconds in which a node must respond. The image's own bytes can fill the queues of its link."""


async def ask_node(streams: NodeStreams, node_id: str, image: Image) -> ImageProgress | None:
    """Return the node's progress; None if it does not respond."""
    request = StreamRequest(image_progress=ImageProgressRequest(image_id=image.id))
    with suppress(PyswarmError, TimeoutError):
        async with asyncio.timeout(_TIMEOUT), streams.open(node_id, request) as stream:
            return (await stream.receive()).image_progress
    return None


async def ask_holders(streams: NodeStreams, view: View, image: Image) -> dict[str, ImageProgress]:
    """Return the progress of the holders that are copying and tell it, by node id."""
    node_ids = [holder.node_id for holder in copying(view, image)]
    found = await asyncio.gather(*(ask_node(streams, node_id, image) for node_id in node_ids))
    return {node_id: progress for node_id, progress in zip(node_ids, found, strict=True) if progress is not None}
