"""A command whose change was made, or may have been, never says "try again". It says how to check the result."""

import asyncio
import json
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from core.errors import RETRY_HEADER, NoQuorum
from pyswarm.daemon.node_api import InitRequest
from tests.support.commands.catalog import CHANGES, Change, all_commands, reading_commands
from tests.support.commands.docker_cli import Result
from tests.support.commands.pyswarm_here import pyswarm as run_here
from tests.support.fakes.fake_node import FakeNode, FolderImages
from tests.support.gateway import add_root
from tests.support.memory.memory_cluster import MemoryCluster
from tests.support.servers.api_server import serve

pytestmark = pytest.mark.slow
FILE = """
services:
  web:
    image: %s
    deploy: {labels: {%s}, update_config: {monitor: 1ms}}
"""
ROUTE = 'pyswarm.route.1.host: shop.example.com, pyswarm.route.1.port: "80"'
NO_LEADER = json.dumps({"message": "the leader, 192.0.2.1:2377, does not answer; try again in a moment"})
REFUSAL = f"HTTP/1.1 503 x\r\n{RETRY_HEADER}: 1\r\nContent-Length: {len(NO_LEADER)}\r\n\r\n{NO_LEADER}".encode()
MOST_REQUESTS = 6
"""After so many, a command only polls."""


class Outage:
    """A relay that passes on `passed` more requests after the first change, and then refuses all.

    If `passed` is negative, it loses the response to the change. Each request has its own connection.
    """

    def __init__(self, cluster: MemoryCluster, daemon: Path, passed: int) -> None:
        self._store = cluster.store
        self._index = cluster.store.index
        self._daemon = daemon
        self._left = passed
        self.has_struck = False

    @property
    def is_changed(self) -> bool:
        return self._store.index != self._index

    async def relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError):
            if self.is_changed and self._left <= 0:
                self.has_struck = True
                await reader.readuntil(b"\r\n\r\n")
                writer.write(REFUSAL)
                await reader.read()
                return
            self._left -= self.is_changed
            await self._pass_on(reader, writer)

    async def _pass_on(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        responses, requests = await asyncio.open_unix_connection(self._daemon)

        async def send() -> None:
            with closing(requests), suppress(OSError):
                while data := await reader.read(1 << 16):
                    requests.write(data)

        sending = asyncio.create_task(send())
        while data := await responses.read(1 << 16):
            if self.is_changed and self._left < 0:
                self.has_struck = True
                break
            writer.write(data)
        sending.cancel()


class FastTime:
    """Lets each pause before a repeated request take two minutes, in no time."""

    def __init__(self) -> None:
        self._now = 0.0

    def monotonic(self) -> float:
        return self._now

    def sleep(self, seconds: float) -> None:
        self._now += 120


@pytest.fixture(autouse=True)
def project(engine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    engine.responses.update({"/networks": [], "/networks/prune": {}})
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / "compose.yml").write_text(FILE % ("app:1", ""))
    (tmp_path / "route.yml").write_text(FILE % ("app:1", ROUTE))
    (tmp_path / "next.yml").write_text(FILE % ("app:2", ""))
    (tmp_path / "key").write_text("RESTIC_PASSWORD=x\n")
    clock = FastTime()
    monkeypatch.setattr("pyswarm.client.retry.time", clock)
    monkeypatch.setattr("pyswarm.client.failover.time", clock)
    monkeypatch.setattr("pyswarm.client.time_limit.monotonic", clock.monotonic)


async def run(socket: Path, line: str) -> Result:
    with pytest.MonkeyPatch.context() as patch, capture_logs():  # the daemon runs in this process too
        patch.setenv("PYSWARM_HOST", f"unix://{socket}")
        return await asyncio.to_thread(run_here, line)


@asynccontextmanager
async def prepared(change: Change, folder: Path, engine_url: str) -> AsyncIterator[MemoryCluster]:
    node = FakeNode()
    node.engine_url = engine_url
    node.local_images = FolderImages(folder / "blobs")
    node.audit_folder = folder / "audit"
    await node.init(InitRequest())
    await node.cluster.add_node("w1")
    await add_root(node.cluster, node.cluster.clock.now())
    async with serve(node, folder / "daemon"):
        for line in change.before:
            result = await run(folder / "daemon", line)
            assert result.exit == 0, f"{line}: {result.stderr}"
        yield node.cluster


def check_advice(result: Result) -> None:
    assert "try again" not in (result.stdout + result.stderr).lower()
    if result.exit:
        assert "Nothing was changed" not in result.stderr
        advised = re.findall(r"pyswarm ([^`\n]+)", result.stderr)
        assert advised, f"it does not say how to check: {result.stderr}"
        reading = [name for item in reading_commands().values() for name in all_commands()[item]]
        reading += ["join-token worker", "unlock-key"]
        assert any(f"{line} ".startswith(f"{name} ") for line in advised for name in reading), result.stderr


@pytest.mark.parametrize("change", CHANGES.values(), ids=list(CHANGES))
async def test_outage_after_a_change_brings_no_advice_to_repeat_it(change: Change, engine, tmp_path: Path) -> None:
    for passed in range(-1, MOST_REQUESTS):
        folder = tmp_path / str(passed)
        folder.mkdir()
        async with prepared(change, folder, engine.url) as cluster:
            outage = Outage(cluster, folder / "daemon", passed)
            with closing(await asyncio.start_unix_server(outage.relay, folder / "relay")):
                result = await run(folder / "relay", change.line)
        assert outage.is_changed, result.stderr
        if not outage.has_struck:
            assert passed >= 0
            return
        check_advice(result)


@pytest.mark.parametrize("change", CHANGES.values(), ids=list(CHANGES))
async def test_daemon_does_not_invite_a_repetition_if_its_own_read_fails(change: Change, engine, tmp_path) -> None:
    """A handler may read the cluster after its change, for the response."""
    async with prepared(change, tmp_path, engine.url) as cluster:
        cluster.store.watch(lambda commit: setattr(cluster, "error", NoQuorum(1, 3, others_run=True)))
        result = await run(tmp_path / "daemon", change.line)
    assert cluster.error is not None
    check_advice(result)


async def test_outage_before_the_change_keeps_the_advice_to_try_again(cluster, session, socket_path, tmp_path) -> None:
    outage = Outage(cluster, socket_path, passed=0)
    await cluster.add_node("w1")  # another user's change
    with closing(await asyncio.start_unix_server(outage.relay, tmp_path / "relay")):
        result = await run(tmp_path / "relay", "team create web")
    assert result.stderr.endswith("try again in a moment\n")
