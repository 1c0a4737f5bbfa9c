"""Backup and restore of the whole cluster. Docker's API has no such calls."""

import asyncio
import base64
import binascii
from collections.abc import AsyncIterator

from aiohttp import web

from core.errors import InvalidArgument, Unavailable
from core.logs import logger
from pyswarm.common.http import json_response
from pyswarm.daemon.http.request import NODE, control
from pyswarm.daemon.node_api import RestoreRequest

HEADER = "X-Pyswarm-Passphrase"
"""Header with the passphrase: UTF-8, in base64."""
_PIECE = 64 << 10

log = logger("pyswarm.engineapi")


async def backup(request: web.Request) -> web.StreamResponse:
    """Send the encrypted backup of the cluster.

    The header `X-Pyswarm-Passphrase` holds the passphrase in base64.
    """
    control(request)
    parts = await request.app[NODE].backup(_passphrase(request))
    part = await asyncio.to_thread(next, parts)  # before the response begins, so that an error gets its status
    response = web.StreamResponse(headers={"Content-Type": "application/octet-stream"})
    await response.prepare(request)
    try:
        while part:
            await response.write(part)
            part = await asyncio.to_thread(next, parts, b"")
        await response.write_eof()
    except ConnectionResetError:
        log.debug("the client closed its connection during a backup")
    return response


async def restore(request: web.Request) -> web.Response:
    """Start a cluster from the backup in the body, and return the node's id.

    The header `X-Pyswarm-Passphrase` holds the passphrase in base64. `listenAddr` and `advertiseAddr` set the node's
    addresses.
    """
    wanted = RestoreRequest(
        listen_addr=request.query.get("listenAddr", ""),
        advertise_addr=request.query.get("advertiseAddr", ""),
        passphrase=_passphrase(request),
    )
    return json_response(await request.app[NODE].restore(wanted, _body(request)))


async def _body(request: web.Request) -> AsyncIterator[bytes]:
    try:
        async for piece in request.content.iter_chunked(_PIECE):
            yield piece
    except (ConnectionError, web.RequestPayloadError):
        raise Unavailable("the client broke off before the whole backup was sent") from None


def _passphrase(request: web.Request) -> str:
    """Return the passphrase of the request. Raise InvalidArgument if it is missing or malformed."""
    try:
        text = base64.b64decode(request.headers.get(HEADER, ""), validate=True).decode()
    except (binascii.Error, UnicodeDecodeError):
        text = ""
    if not text:
        raise InvalidArgument(f"the header {HEADER} must hold the backup's passphrase in base64")
    return text
