"""Sends HTTP requests to the Docker Engine, and finds the API versions that it supports."""

import json
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Any, Self

import aiohttp
from yarl import URL

from core.logs import logger

DEFAULT_URL = "unix:///var/run/docker.sock"
_MAX_HEADER = 1 << 20
"""The maximum size of a response's first line, and of each header, in bytes. Docker has the same limit."""
_NOT_ADDED = ("Accept", "Accept-Encoding", "Content-Type", "User-Agent")
"""Headers that aiohttp must not add, because they could change the response."""
_VERSION = re.compile(r"\d{1,3}\.\d{1,3}", re.ASCII)

Headers = Sequence[tuple[str, str]]
Body = AsyncIterator[bytes] | bytes | None

log = logger("worker.docker")


def socket_path(url: str) -> str | None:
    """Return the path of the engine's Unix socket, or None if `url` names a TCP port."""
    return url.removeprefix("unix://") if url.startswith("unix://") else None


class EngineClient:
    """A pool of connections to the engine at `url`: unix:///path, or tcp://, http:// or https:// with host:port.

    Create it on the event loop. Requests have no timeout, because logs and events have no end, and a container may take
    long to stop. `before_connect` runs before each new connection, and prevents it by raising an error.
    """

    def __init__(
        self,
        url: str,
        *,
        connect_timeout: float | None = None,
        before_connect: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        # The pool has no limit, because each stream occupies a connection for a long time.
        connector: aiohttp.BaseConnector
        if (path := socket_path(url)) is not None:
            connector, self._base = aiohttp.UnixConnector(path, limit=0), "http://engine"
        else:
            scheme, _, address = url.partition("://")
            connector = aiohttp.TCPConnector(limit=0)
            self._base = f"{'https' if scheme == 'https' else 'http'}://{address.rstrip('/')}"
        self._session = aiohttp.ClientSession(
            connector=connector,
            timeout=aiohttp.ClientTimeout(total=None, sock_connect=connect_timeout),
            trace_configs=[] if before_connect is None else [_on_connect(before_connect)],
            skip_auto_headers=_NOT_ADDED,
            auto_decompress=False,
            max_line_size=_MAX_HEADER,
            max_field_size=_MAX_HEADER,
        )

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        await self._session.close()

    async def request(self, method: str, path: str, headers: Headers = (), body: Body = None) -> aiohttp.ClientResponse:
        """Return the response, whatever its status. Its body is not read yet: use it in an `async with` statement.

        `path` includes the API version and the query. Only `#` is escaped in it, because aiohttp would not send the
        text after it. Raises aiohttp.ClientError and OSError.
        """
        target = URL(self._base + path.replace("#", "%23"), encoded=True)
        return await self._session.request(method, target, headers=headers, data=body, allow_redirects=False)

    async def ping(self, version: str) -> tuple[str | None, bool]:
        """Return the engine's newest API version, or None if it names none, and whether it accepts `version`."""
        async with await self.request("GET", f"/v{version}/_ping") as response:
            await response.read()
            return _valid(response.headers.get("Api-Version")), response.status != 400

    async def oldest_version(self) -> str | None:
        """Return the engine's oldest API version, or None if it names none. This is much slower than `ping`."""
        async with await self.request("GET", "/version") as response:
            return _valid((await response.json()).get("MinAPIVersion"))


async def json_lines(body: AsyncIterator[bytes]) -> AsyncIterator[dict[str, Any]]:
    """Yield the JSON object in each line of the body. Unlike aiohttp's `readline`, accept lines of any length.

    A damaged line yields an empty object, which tells the caller that it has missed something.
    """
    rest = b""
    async for chunk in body:
        *lines, rest = (rest + chunk).split(b"\n")
        for line in lines:
            if line.strip():
                yield _object_in(line)
    if rest.strip():
        yield _object_in(rest)


def _object_in(line: bytes) -> dict[str, Any]:
    with suppress(ValueError):
        if isinstance(found := json.loads(line), dict):
            return found
    log.warning("skipping a damaged line in the engine's response", size=len(line))
    return {}


def _valid(version: object) -> str | None:
    return version if isinstance(version, str) and _VERSION.fullmatch(version) else None


def _on_connect(callback: Callable[[], Awaitable[None]]) -> aiohttp.TraceConfig:
    async def call(*_: object) -> None:
        await callback()

    config = aiohttp.TraceConfig()
    config.on_connection_create_start.append(call)
    return config
