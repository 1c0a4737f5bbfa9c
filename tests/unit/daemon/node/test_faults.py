"""An exception in a node's start or background work shows on the node and on the managers."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from core.model import Node, NodeState
from manager.server.roles import RoleManager
from pyswarm.daemon.node import local, member
from pyswarm.daemon.node.role import ManagerRole
from pyswarm.daemon.node_api import JoinRequest
from pyswarm.daemon.wire.node import _message
from tests.support.fakes.fake_executor import FakeExecutor
from tests.support.servers.local_nodes import LocalNode, local_nodes
from tests.support.waiting import eventually
from worker import node_watch

pytestmark = pytest.mark.slow
TEXT = "internal error (KeyError: 'eth0:1')"


def fail(*_: Any, **__: Any) -> Any:
    raise KeyError("eth0:1")


class Pair:
    def __init__(self, manager: LocalNode, worker: LocalNode) -> None:
        self.manager, self.worker = manager, worker
        self.worker_id = worker.api.status().node_id

    @property
    def stored(self) -> Node:
        """The worker as the manager has stored it."""
        assert self.manager.api.manager is not None
        node = self.manager.api.manager.store.node(self.worker_id)
        assert node is not None
        return node

    async def restart_worker(self) -> asyncio.Task[None]:
        await self.worker.stop()
        self.worker.start()
        return asyncio.create_task(self.worker.api.resume())


@pytest.fixture
async def pair(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Pair]:
    monkeypatch.setattr(local, "_RESUME_RETRY", 0.05)
    monkeypatch.setattr(node_watch, "PERIOD", 0.05)
    async with local_nodes(tmp_path, 2, monkeypatch) as (manager, worker):
        await manager.init()
        token = (await manager.api.control().get_cluster()).root_ca.worker_token
        await worker.api.join(JoinRequest(worker.addr, worker.addr, remote_addrs=(manager.addr,), join_token=token))
        yield Pair(manager, worker)


async def test_exception_in_the_start_is_shown_until_a_retry_succeeds(pair: Pair) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(member, "node_addresses", fail)
        resuming = await pair.restart_worker()
        expected = f"pyswarm cannot start on this node: {TEXT}"
        await eventually("the manager has the reason", lambda: pair.stored.status.message == expected)
        assert pair.stored.status.state is NodeState.DOWN
        assert (pair.worker.api.status().state, pair.worker.api.status().error) == ("error", TEXT)
    await resuming
    await eventually("the node is ready", lambda: pair.stored.status.state is NodeState.READY)
    assert pair.worker.api.status().error == ""


async def test_exception_in_the_first_description_is_shown_until_a_retry_succeeds(pair: Pair) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(FakeExecutor, "describe", fail)
        await (await pair.restart_worker())
        await eventually("the manager has the reason", lambda: TEXT in pair.stored.status.message)
    await eventually("the node is ready", lambda: pair.stored.status.state is NodeState.READY)


async def test_exception_in_the_start_of_a_manager_is_shown_on_the_other_managers(pair: Pair) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ManagerRole, "_apply_role", fail)
        await (await pair.restart_worker())
        await eventually("node inspect has the reason", lambda: TEXT in _message(pair.stored))
        assert TEXT in pair.worker.api.status().error
    await eventually("the error has ended", lambda: TEXT not in _message(pair.stored))


async def test_only_manager_leads_again_after_an_exception(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    failures = [KeyError("eth0:1")]

    async def run(_: RoleManager) -> None:
        if failures:
            raise failures.pop()

    monkeypatch.setattr(RoleManager, "run", run)
    async with local_nodes(tmp_path, 1, monkeypatch) as (node,):
        await node.init()
        await eventually("the agent has a session", lambda: node.api.connected)
