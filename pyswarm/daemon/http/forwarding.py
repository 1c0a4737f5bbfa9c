"""Forwards the headers and bodies of requests and responses."""

from collections.abc import AsyncIterable, Iterable

import aiohttp
from aiohttp import web

from core.errors import PyswarmError
from core.logs import logger
from pyswarm.daemon.http.audit import record

_CONNECTION_HEADERS = frozenset(
    {"connection", "expect", "keep-alive", "transfer-encoding", "upgrade", "host", "date", "server"}
)

Headers = list[tuple[str, str]]

log = logger("pyswarm.engineapi")


def forwarded_headers(headers: Iterable[tuple[str, str]]) -> Headers:
    """Return the headers to forward. The result is a list, because a header can occur more than once."""
    return [(name, value) for name, value in headers if name.lower() not in _CONNECTION_HEADERS]


async def forward_response(
    request: web.Request,
    status: int,
    reason: str | None,
    headers: Iterable[tuple[str, str]],
    body: AsyncIterable[bytes],
) -> web.StreamResponse:
    """Send an engine's response to the client."""
    response = web.StreamResponse(status=status, reason=reason, headers=forwarded_headers(headers))
    record(request, status)
    await response.prepare(request)
    try:
        async for chunk in body:
            await response.write(chunk)
        await response.write_eof()
    except ConnectionResetError:
        log.debug("the client closed its connection during a response of the engine", path=request.path)
    except (aiohttp.ClientError, PyswarmError) as error:
        # The error's text may quote the request, which may contain secrets.
        log.warning("the engine sent an incomplete response", path=request.path, reason=type(error).__name__)
        if request.transport is not None:
            request.transport.abort()  # otherwise the client would take the partial response for a complete one
    return response
