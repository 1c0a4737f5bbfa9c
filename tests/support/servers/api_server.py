"""Serve the API of a node, such as a FakeNode, on a unix socket."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import aiohttp

from pyswarm.daemon.api.app import make_app
from pyswarm.daemon.http.server import Server
from pyswarm.daemon.node_api import NodeApi


@asynccontextmanager
async def serve(node: NodeApi, path: Path) -> AsyncIterator[aiohttp.ClientSession]:
    """Serve the API of `node` on the socket `path`, and yield a client of this API."""
    server = Server(make_app(node), path)
    await server.start()
    try:
        async with aiohttp.ClientSession(connector=aiohttp.UnixConnector(str(path))) as session:
            yield session
    finally:
        await server.stop()
