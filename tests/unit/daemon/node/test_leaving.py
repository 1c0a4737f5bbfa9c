"""A node can leave its cluster even if its state is locked or damaged. Its containers, relay and state are removed."""

import asyncio
import errno
import json
import os
import random
import signal
from collections.abc import AsyncIterator, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest
from structlog.testing import capture_logs

from core.ids import new_id
from core.linux import mounts
from identity.credentials import Credentials
from identity.files import FILE_NAME, NodeKeys, save
from ingress import process
from ingress.control import Settings
from pyswarm.daemon.config import DaemonConfig
from pyswarm.daemon.node import leaving, local
from pyswarm.daemon.node.leaving import wipe_state
from pyswarm.daemon.node.local import LocalNodeApi
from pyswarm.daemon.node.state import NODE_FILE, Membership, StateDir
from tests.support.data.certificates import Issuer
from tests.support.fakes.fake_engine import FakeEngine
from tests.support.ports import free_port
from worker.executor.docker import containers

pytestmark = pytest.mark.slow
UNLOCK_KEY = random.randbytes(32)
TASK = "1" * 25
NAME = f"/web.1.{TASK}"
CONTAINER = "c1"


class Host:
    """A host after a restart of the daemon. One container runs, and so does the relay, which serves published ports."""

    def __init__(self, state: StateDir, engine: FakeEngine, relay_pid: int) -> None:
        self.state = state
        self.engine = engine
        self.relay_pid = relay_pid
        self.credentials: Credentials = Issuer().credentials()
        self.node = LocalNodeApi(
            DaemonConfig(state.path, state.path / "socket", engine.url, "", "", "human", "info"), state
        )
        state.save(Membership("192.0.2.1", ""))
        save(state.certificates, NodeKeys(self.credentials.bundle), UNLOCK_KEY)
        engine.responses |= {
            "/info": {"DockerRootDir": str(state.path.parent)},
            "/containers/json": [
                {"Id": CONTAINER, "Names": [NAME], "Labels": self.labels, "State": "running", "Status": "Up"}
            ],
            f"/containers/{CONTAINER}/stop": {},
            f"/containers/{CONTAINER}": {},
        }

    @property
    def labels(self) -> dict[str, str]:
        identity = self.credentials.identity
        return {
            "io.pyswarm.cluster": identity.cluster_id,
            "io.pyswarm.node": identity.node_id,
            "io.pyswarm.task": TASK,
        }

    def changes(self) -> list[str]:
        """Return the requests to the engine that change something."""
        return [asked.partition("?")[0] for asked in self.engine.asked if not asked.startswith("GET")]

    def remaining_files(self) -> set[str]:
        return {entry.name for entry in self.state.path.iterdir()}

    async def resume_locked(self) -> None:
        await self.node.resume()
        assert self.node.status().state == "locked"

    async def wait_for_error(self) -> asyncio.Task[None]:
        resuming = asyncio.create_task(self.node.resume())
        async with asyncio.timeout(10):
            while self.node.status().state != "error":  # noqa: ASYNC110  # there is no event for this state
                await asyncio.sleep(0)
        return resuming


@pytest.fixture
async def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Host]:
    monkeypatch.setattr(containers, "_EXIT_EVENT_TIMEOUT", 0.0)
    monkeypatch.setattr(local, "_RESUME_RETRY", 0.0)
    with closing(StateDir(tmp_path / "state")) as state:
        relay = await process.spawn(state.relay_socket, Settings("127.0.0.2", "127.0.0.2", free_port()))
        try:
            async with FakeEngine(tmp_path / "engine.sock").serving() as engine:
                yield Host(state, engine, relay)
                engine.leaving.set()
        finally:
            await process.end(relay, signal.SIGKILL, within=10)


async def relay_runs(host: Host) -> bool:
    return not await process.gone(host.relay_pid, within=0)


def container_filters(engine: FakeEngine) -> list[dict[str, Any]]:
    """Return the filters of the requests that list containers."""
    urls = [urlsplit(asked.split(" ")[1]) for asked in engine.asked if "/containers/json" in asked]
    return [json.loads(parse_qs(url.query)["filters"][0]) for url in urls]


async def test_locked_manager_cleans_up_when_it_leaves(host: Host, removed: list[str]) -> None:
    await host.resume_locked()
    assert await relay_runs(host)
    await host.node.leave(force=True)
    assert host.changes() == [
        f"POST /containers/{CONTAINER}/stop",
        f"DELETE /containers/{CONTAINER}",
    ]
    identity = host.credentials.identity
    wanted = {"label": [f"io.pyswarm.cluster={identity.cluster_id}", f"io.pyswarm.node={identity.node_id}"]}
    assert container_filters(host.engine) == [wanted]
    assert removed == ["port rules", "networks"]
    assert not await relay_runs(host)
    assert host.remaining_files() == {"lock"}
    assert host.node.status().state == "inactive"


async def test_node_with_damaged_state_cleans_up_when_it_leaves(host: Host) -> None:
    (host.state.path / NODE_FILE).write_text("{")
    resuming = await host.wait_for_error()
    await host.node.leave(force=True)
    await resuming
    assert host.changes()[-1] == f"DELETE /containers/{CONTAINER}"
    assert not await relay_runs(host)
    assert host.remaining_files() == {"lock"}


async def test_node_without_certificate_keeps_containers_and_logs_how_to_remove_them(host: Host) -> None:
    (host.state.certificates / FILE_NAME).write_bytes(b"")
    resuming = await host.wait_for_error()
    with capture_logs() as logged:
        await host.node.leave(force=True)
    await resuming
    assert host.changes() == container_filters(host.engine) == []
    assert "docker ps --all --filter label=io.pyswarm.cluster" in logged[0]["advice"]
    assert not await relay_runs(host)
    assert host.remaining_files() == {"lock"}


async def test_node_can_leave_while_its_engine_is_down(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leaving, "_ENGINE_SECONDS", 0.1)
    host.engine.unreachable()
    await host.resume_locked()
    await host.node.leave(force=True)
    assert not await relay_runs(host)
    assert host.remaining_files() == {"lock"}


@pytest.fixture
def state(tmp_path: Path) -> Iterator[StateDir]:
    with closing(StateDir(tmp_path)) as made:
        yield made


def test_secrets_that_cannot_be_unmounted_are_removed_by_the_next_wipe(
    state: StateDir, monkeypatch: pytest.MonkeyPatch
) -> None:
    place = state.mounts / new_id()
    place.mkdir(parents=True)
    (place / "0").write_bytes(b"secret")
    state.save(Membership("192.0.2.1", ""))
    state.raft.mkdir()
    unlink = os.unlink

    def unlink_except_secret(name: str | Path, **where: int) -> None:
        if Path(name).name == "0":
            raise OSError(errno.EROFS, os.strerror(errno.EROFS), "0")
        unlink(name, **where)

    def refuse(folder: Path) -> None:
        raise OSError(errno.EPERM, os.strerror(errno.EPERM), str(folder))

    with monkeypatch.context() as mounted:
        mounted.setattr(Path, "is_mount", lambda path: path == place)
        mounted.setattr(mounts, "unmount", refuse)
        mounted.setattr(os, "unlink", unlink_except_secret)
        with capture_logs() as logged:
            wipe_state(state)
    assert {entry.name for entry in state.path.iterdir()} == {"lock", "mounts"}
    assert [(entry["event"], entry["place"]) for entry in logged] == [
        ("cannot unmount a task's secrets and configs", str(place))
    ]
    wipe_state(state)
    assert [entry.name for entry in state.path.iterdir()] == ["lock"]
