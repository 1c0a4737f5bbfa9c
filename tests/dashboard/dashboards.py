"""Run a dashboard for a cluster in memory."""

import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

from aiohttp.test_utils import TestServer

from pyswarm.daemon.node_api import InitRequest
from pyswarm.dashboard.access import Access
from pyswarm.dashboard.app import make_app
from pyswarm.dashboard.daemon import Daemon
from tests.support.fakes.fake_node import FakeNode
from tests.support.memory.memory_cluster import MemoryCluster
from tests.support.servers.api_server import serve


class Dashboard:
    """A dashboard, and the daemon that it reaches through the socket `path`."""

    def __init__(self, node: FakeNode, path: Path, is_read_only: bool) -> None:
        self.access = Access()
        self.server = TestServer(make_app(Daemon(str(path)), self.access, is_read_only), host="127.0.0.1")
        self.node = node
        self.path = path
        self._daemon = AsyncExitStack()

    @property
    def cluster(self) -> MemoryCluster:
        assert self.node.cluster is not None
        return self.node.cluster

    @property
    def base(self) -> str:
        return f"http://127.0.0.1:{self.server.port}"

    async def start_daemon(self) -> None:
        await self._daemon.enter_async_context(serve(self.node, self.path))

    async def stop_daemon(self) -> None:
        await self._daemon.aclose()

    def address(self) -> str:
        """Return an address with a new token."""
        return f"{self.base}/#{self.access.new_token(time.monotonic())}"

    def key(self) -> str:
        """Return the key of a new session."""
        now = time.monotonic()
        key = self.access.open_session(self.access.new_token(now), now)
        assert key is not None
        return key


@asynccontextmanager
async def run_dashboard(folder: Path, is_read_only: bool = False) -> AsyncIterator[Dashboard]:
    """Serve a cluster with one manager, `vm`, and a dashboard for it. The cluster's clock shows the real time."""
    node = FakeNode()
    await node.init(InitRequest())
    dashboard = Dashboard(node, folder / "pyswarm.sock", is_read_only)
    dashboard.cluster.clock.advance(time.time_ns() - dashboard.cluster.clock.now())
    await dashboard.start_daemon()
    try:
        async with dashboard.server:
            yield dashboard
    finally:
        await dashboard.stop_daemon()
