from collections.abc import AsyncIterator
from pathlib import Path

import aiohttp
import pytest

from core.clock import SECOND
from pyswarm.daemon.node_api import InitRequest
from tests.support.commands.breakage import Breakage
from tests.support.commands.docker_cli import DockerCli
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.fakes.fake_engine import FakeEngine
from tests.support.fakes.fake_node import FakeNode, FolderImages
from tests.support.memory.memory_cluster import START, MemoryCluster
from tests.support.servers.api_server import serve


@pytest.fixture
async def engine(tmp_path: Path) -> AsyncIterator[FakeEngine]:
    async with FakeEngine(tmp_path / "engine.sock").serving() as engine:
        yield engine


@pytest.fixture
def node(engine: FakeEngine, tmp_path: Path) -> FakeNode:
    node = FakeNode()
    node.engine_url = engine.url
    node.local_images = FolderImages(tmp_path / "blobs")
    node.audit_folder = tmp_path / "audit"
    node.restic_cache = tmp_path / "restic"
    return node


@pytest.fixture
def after_all_events(monkeypatch: pytest.MonkeyPatch) -> int:
    """Return a time after all events of the in-memory cluster, in seconds since 1970.

    The events API's clock is already past this time, so a request with `until` set to this time ends at once.
    """
    monkeypatch.setattr("pyswarm.daemon.api.handlers.events.time_ns", lambda: START + 20_000 * SECOND)
    return START // SECOND + 10_000


@pytest.fixture
def socket_path(tmp_path: Path) -> Path:
    return tmp_path / "pyswarm.sock"


@pytest.fixture
async def session(node: FakeNode, socket_path: Path) -> AsyncIterator[aiohttp.ClientSession]:
    async with serve(node, socket_path) as client:
        yield client


@pytest.fixture
async def docker(session: aiohttp.ClientSession, socket_path: Path, tmp_path: Path) -> DockerCli:
    return DockerCli(socket_path, tmp_path)


@pytest.fixture
async def cluster(node: FakeNode) -> MemoryCluster:
    await node.init(InitRequest())
    assert node.cluster is not None
    return node.cluster


@pytest.fixture
def pyswarm(session: aiohttp.ClientSession, socket_path: Path) -> PyswarmCli:
    return PyswarmCli(socket_path)


@pytest.fixture
async def world(node: FakeNode, cluster: MemoryCluster, pyswarm: PyswarmCli) -> Breakage:
    """Return the means to break the service `shop_web`. They also supply the node's logs."""
    made = Breakage(cluster, pyswarm)
    node.streams = lambda: made
    return made
