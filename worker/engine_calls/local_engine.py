"""Forwards calls to the node's Docker Engine, in the API version of the client that made them."""

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Any

import aiohttp

from core.errors import FailedPrecondition, Unavailable
from worker.engine.activation import EngineSocket
from worker.engine.client import Body, EngineClient, Headers, json_lines
from worker.engine_calls.compatibility import API_VERSION, adapt, number, refuse_ignored_limits
from worker.engine_calls.uploads import when_complete

_CONNECT_SECONDS = 3.0
_VERSION_SECONDS = 3.0
"""Timeout of the ping that finds the version to advertise, in seconds."""
_PING_SECONDS = 30.0
"""Timeout of the ping before each call, in seconds."""
CREATES_CONTAINER = re.compile(r"/containers/create(\?|$)")
"""Matches the path of a call that creates a container. The body of this call is checked before it is sent."""


class EngineGone(Unavailable):
    def __init__(self, url: str) -> None:
        super().__init__(f"this node's Docker Engine at {url} does not answer: is it running?")


class LocalEngine:
    """The engine at `url`, unix:///path or tcp://host:port. Each call uses its own connection.

    A call uses the client's API version, or the nearest version that the engine supports. The engine's versions are
    read at each call, because the engine may have been replaced. `timeout_factor` multiplies the timeouts of calls.
    """

    def __init__(self, url: str, timeout_factor: int = 1) -> None:
        self.url = url
        self._timeout_factor = timeout_factor
        self.api_version = API_VERSION
        """The API version to advertise: the newest that pyswarm and the engine both supported at the last call."""
        self._socket = EngineSocket(url)

    @asynccontextmanager
    async def request(
        self, method: str, path: str, version: str | None, headers: Headers = (), body: Body = None
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        """Send a request and yield the engine's response, whose body is not read yet.

        `path` includes the query and is sent unchanged. `version` is the client's API version, None if it sent none.
        Raise EngineGone if the engine does not answer. Raise UnsupportedCall if the engine would do something else than
        the client expects.
        """
        if method == "PUT" and isinstance(body, AsyncIterator):
            body = when_complete(body)
        async with self._client() as client:
            try:
                async with asyncio.timeout(self._timeout_factor * _PING_SECONDS):
                    engine_version = await self._supported_version(client, version or API_VERSION)
                agent = next((value for name, value in headers if name.lower() == "user-agent"), "")
                path = adapt(method, path, version or engine_version, engine_version, agent)
                if isinstance(body, bytes) and CREATES_CONTAINER.match(path):
                    refuse_ignored_limits(body, engine_version)
                response = await client.request(method, f"/v{engine_version}{path}", headers, body)
            except aiohttp.ClientError, OSError, TimeoutError, ValueError:
                raise EngineGone(self.url) from None
            async with response:
                yield response

    async def inspect(self, path: str, seconds: float) -> dict[str, Any]:
        """Return the description at `path`; empty if there is none. Raise EngineGone at the timeout `seconds`."""
        if not await self.is_served():
            raise EngineGone(self.url)
        try:
            async with asyncio.timeout(self._timeout_factor * seconds), self.request("GET", path, None) as response:
                return dict(await response.json()) if response.status == 200 else {}
        except aiohttp.ClientError, TimeoutError:
            raise EngineGone(self.url) from None

    async def lines(self, path: str, version: str | None) -> AsyncIterator[Any]:
        """Yield the JSON value of each line in the response to GET `path`.

        Stop without an error if the connection is lost. Raise EngineGone if the engine does not answer.
        """
        async with self.request("GET", path, version) as response:
            with suppress(aiohttp.ClientError):
                async for line in json_lines(response.content.iter_any()):
                    yield line

    @asynccontextmanager
    async def output(self, method: str, path: str, body: Body = None) -> AsyncIterator[AsyncIterator[bytes]]:
        """Send a request, and yield the chunks of the response. Raise FailedPrecondition for a refusal."""
        async with self.request(method, path, None, body=body) as response:
            try:
                if response.status != 200:
                    raise FailedPrecondition((await response.json())["message"])
                yield response.content.iter_any()
            except aiohttp.ClientError:
                raise EngineGone(self.url) from None

    async def is_served(self) -> bool:
        """Return whether the engine seems to run, without connecting to it.

        Check this before calls that no user requested: if systemd listens on the engine's socket, a connection would
        start a stopped engine.
        """
        return await self._socket.is_served()

    async def find_api_version(self) -> str:
        """Return the API version to advertise. If the engine does not answer, return the last known version."""
        if not await self.is_served():
            return self.api_version
        with suppress(aiohttp.ClientError, OSError, TimeoutError, ValueError):
            async with asyncio.timeout(_VERSION_SECONDS), self._client() as client:
                await self._supported_version(client, API_VERSION)
        return self.api_version

    async def _supported_version(self, client: EngineClient, version: str) -> str:
        """Return the API version nearest to `version` that the engine supports.

        The slow `/version` is read only if `version` is too old for the engine. Otherwise a ping is enough.
        """
        newest, is_accepted = await client.ping(version)
        if newest is None:
            return version
        self.api_version = min(newest, API_VERSION, key=number)
        if is_accepted:
            return version
        if number(version) > number(newest):
            return newest
        return await client.oldest_version() or version

    def _client(self) -> EngineClient:
        return EngineClient(self.url, connect_timeout=self._timeout_factor * _CONNECT_SECONDS)
