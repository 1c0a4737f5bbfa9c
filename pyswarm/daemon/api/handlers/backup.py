"""Backup and restore of the whole cluster. Docker's API has no such calls."""

import asyncio
import base64
import binascii
from collections.abc import AsyncIterator

from aiohttp import web

from core.docker.image_cache import is_replaceable
from core.docker.images import reference_of
from core.errors import FailedPrecondition, InvalidArgument, PyswarmError, Unavailable
from core.logs import logger
from core.model import Image
from manager.images.usage import Need, needs_by_image
from manager.state.backup import BlobData
from pyswarm.common.http import json_response, read_body
from pyswarm.daemon.api.image_push import BlobsMissing, make_local
from pyswarm.daemon.http.audit import record
from pyswarm.daemon.http.request import (
    control,
    flag,
    node_of,
)
from pyswarm.daemon.http.response import done
from pyswarm.daemon.node_api import NodeApi, RestoreRequest
from pyswarm.daemon.wire.recovery import read_recovery, show_plan

HEADER = "X-Pyswarm-Passphrase"
"""Header with the passphrase: UTF-8, in base64."""
_PIECE = 64 << 10
_USED = "used"

log = logger("pyswarm.engineapi")


async def backup(request: web.Request) -> web.StreamResponse:
    """Send the encrypted backup of the cluster.

    The header `X-Pyswarm-Passphrase` holds the passphrase in base64. The backup has the data of the cluster's own
    images that are in use, or with `images=true` of all, or with `images=false` of none.
    """
    control(request)
    node, passphrase = node_of(request), _passphrase(request)
    only_used = request.query.get("images", _USED) == _USED
    has_images = only_used or flag(request, "images")
    parts = await node.backup(passphrase, await _blobs(node, only_used) if has_images else ())
    part = await asyncio.to_thread(next, parts)  # before the response begins, so that an error gets its status
    response = web.StreamResponse(headers={"Content-Type": "application/octet-stream"})
    record(request, response.status)
    await response.prepare(request)
    try:
        while part:
            await response.write(part)
            part = await asyncio.to_thread(next, parts, b"")
        await response.write_eof()
    except ConnectionResetError:
        log.debug("the client closed its connection during a backup")
    except PyswarmError as error:
        log.warning("a backup has failed", reason=error.message)
        if request.transport is not None:
            request.transport.abort()  # the client must not take the response for complete
    return response


async def _blobs(node: NodeApi, only_used: bool) -> list[BlobData]:
    """Bring the images' blobs to this node, and return them. Their data is read during the iteration.

    With `only_used`, an image that only an earlier version needs is left out if no node can send it.
    """
    store = node.images().store
    found: dict[str, BlobData] = {}
    seen: set[str] = set()
    while True:  # a push may end while the blobs are fetched
        view, _ = await node.control().read_state()
        needs = needs_by_image(view)
        new = [image for image in view.all(Image) if image.pushed_at and image.id not in seen]
        if only_used:
            new = [item for item in new if reference_of(item.spec) in needs and not is_replaceable(item.spec.labels)]
        if not new:
            return list(found.values())
        for image in new:
            seen.add(image.id)
            digests = [blob.digest for blob in image.spec.blobs if blob.digest not in found]
            for digest in digests:
                await asyncio.to_thread(store.verify, digest)  # removes a damaged blob, which is then fetched
            try:
                await make_local(node, view, digests)
            except (BlobsMissing, Unavailable) as error:
                if only_used and needs[reference_of(image.spec)] < Need.CURRENT:
                    continue
                raise FailedPrecondition(
                    f"cannot include image {reference_of(image.spec)} ({error.message}): start its holders, push it "
                    "again or remove it. For a backup without images, add --without-images"
                ) from None
            found |= {blob.digest: BlobData(blob, store.chunks(blob.digest)) for blob in image.spec.blobs}


async def restore(request: web.Request) -> web.Response:
    """Start a cluster from the backup in the body, and return the node's id.

    The header `X-Pyswarm-Passphrase` holds the passphrase in base64. `listenAddr` and `advertiseAddr` set the node's
    addresses. With `trial`, the cluster starts no service, and leaves the old one alone.
    """
    wanted = RestoreRequest(
        listen_addr=request.query.get("listenAddr", ""),
        advertise_addr=request.query.get("advertiseAddr", ""),
        passphrase=_passphrase(request),
        is_trial=flag(request, "trial"),
    )
    return json_response(await node_of(request).restore(wanted, _body(request)))


async def plan_recovery(request: web.Request) -> web.Response:
    """Return what a recovery from the backup target with this `URL` would restore, and how old that is.

    `Credentials` has the lines of the target's secret. `Snapshot` selects an older backup of the cluster.
    """
    return json_response(show_plan(await node_of(request).plan_recovery(read_recovery(await read_body(request)))))


async def recover(request: web.Request) -> web.Response:
    """Start a cluster from its backup on a backup target, and return the node's id. The volumes are restored later.

    The body is that of the plan, with `Trial`, `WithoutVolumes`, `ListenAddr` and `AdvertiseAddr`.
    """
    return json_response(await node_of(request).recover(read_recovery(await read_body(request))))


async def request_run(request: web.Request) -> web.Response:
    """Let the leader back the cluster up to a target, or check all of its data. The target shows the result."""
    await control(request).request_run(request.match_info["ref"], is_check=request.path.endswith("/check"))
    return done(204)


async def accept_loss(request: web.Request) -> web.Response:
    """End the error about the snapshots that have vanished from a target."""
    await control(request).accept_loss(request.match_info["ref"])
    return done(204)


async def _body(request: web.Request) -> AsyncIterator[bytes]:
    try:
        async for piece in request.content.iter_chunked(_PIECE):
            yield piece
    except ConnectionError, web.RequestPayloadError:
        raise Unavailable("the client broke off before the whole backup was sent") from None


def _passphrase(request: web.Request) -> str:
    """Return the passphrase of the request. Raise InvalidArgument if it is missing or malformed."""
    try:
        text = base64.b64decode(request.headers.get(HEADER, ""), validate=True).decode()
    except binascii.Error, UnicodeDecodeError:
        text = ""
    if not text:
        raise InvalidArgument(f"the header {HEADER} must hold the backup's passphrase in base64")
    return text
