"""Serves a request that another one has carried, as if it had come alone on the same connection."""

import asyncio
from collections.abc import Mapping

from aiohttp import StreamReader, web
from aiohttp.abc import AbstractStreamWriter
from aiohttp.http import RawRequestMessage
from multidict import CIMultiDict, CIMultiDictProxy
from yarl import URL

from pyswarm.daemon.http.request import MAX_BODY

_UNLIMITED = 1 << 40
"""A reader with more bytes than its limit would pause the outer request's connection."""


class Subrequest:
    """`target` is a path with its query, and is percent-encoded."""

    def __init__(self, outer: web.Request, method: str, target: str, headers: Mapping[str, str]) -> None:
        loop = asyncio.get_running_loop()
        path, _, query = target.partition("?")
        message = RawRequestMessage(
            method=method,
            path=target,
            version=outer.version,
            headers=CIMultiDictProxy(CIMultiDict(headers)),
            raw_headers=(),
            should_close=False,
            compression=None,
            upgrade=False,
            chunked=False,
            url=URL.build(path=path, query_string=query, encoded=True),
        )
        self._app = outer.app
        self._payload = StreamReader(outer.protocol, _UNLIMITED, loop=loop)
        self._output = _Output()
        self.request = web.Request(
            message, self._payload, outer.protocol, self._output, outer.task, loop, client_max_size=MAX_BODY
        )

    async def serve(self, body: bytes) -> tuple[web.StreamResponse, bytes]:
        """Return the response and its body. The request passes all middlewares, and the dispatcher's access rules."""
        self._payload.feed_data(body)
        self._payload.feed_eof()
        response = await self._app._handle(self.request)  # aiohttp has no public call for this
        await response.prepare(self.request)
        await response.write_eof()
        return response, bytes(self._output.body)


class _Output(AbstractStreamWriter):
    """Collects the body of a response."""

    def __init__(self) -> None:
        self.body = bytearray()

    async def write(self, chunk: bytes | bytearray | memoryview) -> None:
        self.body += chunk

    async def write_eof(self, chunk: bytes = b"") -> None:
        self.body += chunk

    async def write_headers(self, status_line: str, headers: CIMultiDict[str]) -> None:
        pass

    async def drain(self) -> None:
        pass

    def enable_compression(self, encoding: str = "deflate", strategy: int | None = None) -> None:
        pass

    def enable_chunking(self) -> None:
        pass
