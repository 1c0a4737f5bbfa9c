"""Uploads of the blobs of images. They stay on this manager until an image names them, or for an hour."""

import asyncio
import zlib
from collections.abc import AsyncIterator

from aiohttp import web

from core.docker.images import MAX_BLOB
from core.errors import InvalidArgument, ResourceExhausted, Unavailable
from core.units import format_size
from manager.images.catalog import source_of
from pyswarm.common import api
from pyswarm.common.http import json_response, read_body
from pyswarm.daemon.http.request import control, node_of
from pyswarm.daemon.http.response import done
from pyswarm.daemon.node_api import Blobs
from pyswarm.daemon.wire.fields import Fields
from worker.images.store import CHUNK

_GZIP = 16 + zlib.MAX_WBITS
_MAX_DIGITS = 20


async def missing(request: web.Request) -> web.Response:
    """Return in `Missing` those of `Digests` that neither this manager nor a reachable holder has.

    `Sizes` has the sizes of the others.
    """
    cluster, digests = control(request), read_digests(await read_body(request))
    view, _ = await cluster.read_state()
    store = node_of(request).images().store
    # `touch` keeps a present blob for as long as a new upload.
    sizes = await asyncio.to_thread(lambda: {digest: store.size(digest) for digest in digests if store.touch(digest)})
    for digest in digests:
        if digest not in sizes and (image := source_of(view, digest)) is not None:
            sizes[digest] = next(blob.size for blob in image.spec.blobs if blob.digest == digest)
    return json_response(api.MissingBlobs(Missing=[digest for digest in digests if digest not in sizes], Sizes=sizes))


async def upload(request: web.Request) -> web.Response:
    """Store the body as the blob with this digest, if it has that digest. `Content-Encoding: gzip` is accepted.

    With the parameter `size`, a blob that does not fit is refused at once.
    """
    control(request)  # refuses the request on a worker
    await receive_blob(request, node_of(request).images().store)
    return done(201)


def read_digests(body: object) -> list[str]:
    fields = Fields(body)
    digests = list(dict.fromkeys(fields.texts("Digests")))
    fields.refuse_others()
    return digests


async def receive_blob(request: web.Request, store: Blobs, limit: int = MAX_BLOB) -> None:
    """Write the request's body to `store`, as the blob that the path's `digest` names."""
    digest, encoding = request.match_info["digest"], request.headers.get("Content-Encoding", "identity").lower()
    if encoding not in ("identity", "gzip"):
        raise InvalidArgument(f"Content-Encoding {encoding[:50]!r} is not supported: use gzip, or no compression")
    size = request.query.get("size", str(request.content_length or 0))
    if not (size.isascii() and size.isdigit() and len(size) <= _MAX_DIGITS):
        raise InvalidArgument("the parameter `size` must be a number of bytes")
    if int(size) > limit:
        raise ResourceExhausted(f"blob {digest} has {format_size(int(size))}, and the limit is {format_size(limit)}")
    if int(size) > CHUNK:
        with await asyncio.to_thread(store.writer, digest, limit) as probe:
            probe.check_space(int(size))
    await store.write(digest, _decompressed(body_of(request)) if encoding == "gzip" else body_of(request), limit)


async def body_of(request: web.Request) -> AsyncIterator[bytes]:
    try:
        async for piece in request.content.iter_chunked(CHUNK):
            yield piece
    except ConnectionError, web.RequestPayloadError:
        raise Unavailable("the client closed its connection before the end of the upload") from None


async def _decompressed(pieces: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    stream = zlib.decompressobj(_GZIP)
    try:
        async for piece in pieces:
            data = piece
            while data:
                if stream.eof:  # the parts of a gzip file follow each other
                    stream = zlib.decompressobj(_GZIP)
                yield stream.decompress(data, CHUNK)
                data = stream.unused_data if stream.eof else stream.unconsumed_tail
        yield stream.flush()
    except zlib.error as error:
        raise InvalidArgument(f"the body is not valid gzip data: {error}") from None
