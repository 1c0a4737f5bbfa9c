"""An asynchronous client for the daemon's socket."""

import asyncio
import json
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager

import aiohttp

from core.errors import Unavailable
from pyswarm.client.connection import API_VERSION, ApiPath, reason_of
from pyswarm.client.errors import ApiError
from pyswarm.client.reads import Query, shown_parameter

_ANSWER_SECONDS = 30.0
_ERRORS = (aiohttp.ClientError, OSError, TimeoutError)


class Daemon:
    """Calls raise ApiError for an error status, and Unavailable if the daemon does not answer."""

    def __init__(self, socket_path: str) -> None:
        self._socket_path = socket_path
        self._session: aiohttp.ClientSession | None = None

    @property
    def host(self) -> str:
        """The value of `pyswarm --host` for this daemon."""
        return f"unix://{self._socket_path}"

    async def close(self) -> None:
        if self._session is not None:
            await self._session.close()

    async def get[T](self, path: ApiPath[T], query: Query = None) -> T:
        found: T = json.loads(await self.read(path, query))
        return found

    async def call[T](self, method: str, path: ApiPath[T], body: object = None) -> T:
        """Send `body` as JSON, and return the response's JSON value. An empty response is an empty object."""
        found: T = json.loads(await self.read(path, None, method, body) or b"{}")
        return found

    async def read(self, path: str, query: Query = None, method: str = "GET", body: object = None) -> bytes:
        """Return the response as it was sent."""
        try:
            async with asyncio.timeout(_ANSWER_SECONDS), self.request(method, path, query, body) as response:
                return await response.read()
        except TimeoutError as error:
            raise _unavailable(error) from None

    async def stream(self, path: str, query: Query = None) -> AsyncIterator[bytes]:
        """Yield the parts of a response that may have no end."""
        async with self.request("GET", path, query) as response:
            async for part in response.content.iter_any():
                yield part

    async def lines[T](self, path: ApiPath[T], query: Query = None) -> AsyncIterator[T]:
        """Yield the JSON value of each line of a response that may have no end."""
        rest = b""
        async for part in self.stream(path, query):
            *whole, rest = (rest + part).split(b"\n")
            for line in whole:
                yield json.loads(line)

    @asynccontextmanager
    async def request(
        self, method: str, path: str, query: Query = None, body: object = None, headers: Mapping[str, str] | None = None
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        if self._session is None:
            self._session = aiohttp.ClientSession(
                connector=aiohttp.UnixConnector(self._socket_path, limit=0), timeout=aiohttp.ClientTimeout(total=None)
            )
        target = f"http://daemon/{API_VERSION}{path}"
        parameters = {key: shown_parameter(value) for key, value in (query or {}).items()}
        try:
            async with self._session.request(method, target, params=parameters, json=body, headers=headers) as response:
                if response.status >= 400:
                    raise ApiError(response.status, reason_of(await response.read()), response.headers.get)
                yield response
        except _ERRORS as error:
            raise _unavailable(error) from None


def _unavailable(error: Exception) -> Unavailable:
    return Unavailable(f"the pyswarm daemon does not answer: {error or type(error).__name__}")
