"""Tests how a node joins and leaves a cluster. After a failure, the node has its previous state."""

import asyncio
import errno
import os
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from core.changes import Changes
from core.errors import FailedPrecondition, PermissionDenied, PyswarmError, Unavailable
from core.host_port import HostPort
from core.model import Role
from identity.files import NodeKeys, save
from pyswarm.daemon.config import DaemonConfig
from pyswarm.daemon.node import local
from pyswarm.daemon.node.addresses import NodeAddresses
from pyswarm.daemon.node.local import LocalNodeApi
from pyswarm.daemon.node.state import NODE_FILE, Membership, StateDir
from pyswarm.daemon.node_api import AlreadyInSwarm, InitRequest, JoinRequest, LocalNode, NotInSwarm, NotManager
from tests.support.data.certificates import Issuer

MEMBERSHIP = Membership("192.0.2.1", "")


class FakeMember:
    """Replaces `Member`, which runs a node in a cluster. `enter` and `resume` raise `failure`, if set."""

    def __init__(self, failure: BaseException | None = None, managers: int = 0) -> None:
        self.failure = failure
        self.identity = SimpleNamespace(node_id="n1", role=Role.WORKER)
        self.addresses = NodeAddresses(HostPort("192.0.2.1", 2377), HostPort("0.0.0.0", 2377), "")
        self.managers = ()
        self.error = self.removal = ""
        self.warnings: tuple[str, ...] = ()
        self.join_progress = ""
        self.connected = True
        self.is_clone = False
        self.changes = Changes()
        self.data_path = None
        self.manager = SimpleNamespace(members=range(managers), control="control") if managers else None
        self.calls: list[str] = []
        self.keychain = SimpleNamespace(unlock_key=b"")
        self.renewer = SimpleNamespace(has_valid_certificate=True)
        self.images = SimpleNamespace(last_copies=list)
        self.volumes = SimpleNamespace(homes=())
        self.disk_hang = str

    async def enter(self) -> None:
        self.calls.append("enter")
        if self.failure is not None:
            raise self.failure

    async def resume(self) -> None:
        self.calls.append("resume")
        if self.failure is not None:
            raise self.failure

    async def leave(self) -> None:
        self.calls.append("leave")

    async def stop(self) -> None:
        self.calls.append("stop")


class World:
    """A node whose next `init` or `join` creates `member`, or raises `refusal`."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.state = StateDir(folder)
        config = DaemonConfig(folder, folder / "socket", "unix:///none", "", "", "human", "info")
        self.node = LocalNodeApi(config, self.state)
        self.member = FakeMember()
        self.refusal: PyswarmError | None = None
        monkeypatch.setattr("pyswarm.daemon.node.local.create_cluster", self._enter)
        monkeypatch.setattr(local, "join_cluster", self._enter)
        monkeypatch.setattr(local, "Member", lambda *_: self.member)

    async def _enter(self, config: DaemonConfig, state: StateDir, request: Any) -> FakeMember:
        if self.refusal is not None:
            raise self.refusal
        self.save_state()
        return self.member

    def save_state(self) -> None:
        save(self.state.certificates, NodeKeys(Issuer().credentials().bundle))
        self.state.save(MEMBERSHIP)

    def remaining_files(self) -> set[str]:
        return {entry.name for entry in self.state.path.iterdir()} - {"lock"}


async def wait_for_error(node: LocalNodeApi) -> None:
    async with asyncio.timeout(10):
        while node.status().state != "error":  # noqa: ASYNC110  # there is no event for this state
            await asyncio.sleep(0)


@pytest.fixture
def world(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    made = World(tmp_path, monkeypatch)
    yield made
    made.state.close()


async def test_node_outside_a_cluster_is_inactive(world: World) -> None:
    await world.node.resume()
    assert world.node.status() == LocalNode()
    with pytest.raises(NotManager, match="docker swarm init"):
        world.node.control()
    with pytest.raises(NotInSwarm, match="This node is not part of a swarm"):
        await world.node.leave(force=True)


async def test_leave_says_so_if_it_cannot_look_for_copies_of_volumes(world: World) -> None:
    await world.node.join(JoinRequest())
    (warning,) = await world.node.leave(force=False)
    assert "may stay in pyswarm-copies" in warning
    assert "cannot connect to the Docker Engine" in warning


async def test_init_makes_the_node_a_manager(world: World) -> None:
    world.member = FakeMember(managers=1)
    assert await world.node.init(InitRequest()) == "n1"
    assert world.node.status() == LocalNode("n1", "192.0.2.1", "active", is_manager=True)
    assert world.node.control() == "control"
    assert world.state.load() == MEMBERSHIP


async def test_join_makes_the_node_a_worker(world: World) -> None:
    await world.node.join(JoinRequest())
    assert world.node.status() == LocalNode("n1", "192.0.2.1", "active")
    world.member.warnings = ("port 80 cannot be served",)
    assert world.node.status() == LocalNode("n1", "192.0.2.1", "active", warnings=("port 80 cannot be served",))
    with pytest.raises(NotManager, match="Worker nodes can't be used"):
        world.node.control()


async def test_removed_manager_refuses_all_requests_except_leave(world: World) -> None:
    """Without this refusal, the removed manager would report a lost quorum.

    The user might then run `--force-new-cluster` and create a second cluster.
    """
    world.member = FakeMember(managers=3)
    await world.node.init(InitRequest())
    world.member.removal = "node n1 was removed from the cluster"
    with pytest.raises(Unavailable, match="was removed"):
        world.node.control()
    with pytest.raises(Unavailable, match="was removed"):
        await world.node.backup("passphrase")
    with pytest.raises(Unavailable, match="was removed"):
        await world.node.init(InitRequest(force_new_cluster=True))
    assert world.member.calls == ["enter"]
    await world.node.leave(force=True)
    assert world.node.status() == LocalNode()


async def test_node_in_a_cluster_cannot_join_again(world: World) -> None:
    await world.node.join(JoinRequest())
    for again in (world.node.join(JoinRequest()), world.node.init(InitRequest())):
        with pytest.raises(AlreadyInSwarm, match=r"already part of a swarm.*docker swarm leave"):
            await again
    assert world.node.status().state == "active"
    assert world.member.calls == ["enter"]


async def test_refused_join_leaves_no_state_and_can_be_repeated(world: World) -> None:
    world.refusal = PermissionDenied("the join token is not valid")
    with pytest.raises(PermissionDenied, match="not valid"):
        await world.node.join(JoinRequest())
    assert world.remaining_files() == set()
    assert world.node.status() == LocalNode()
    world.refusal = None
    await world.node.join(JoinRequest())
    assert world.node.status().state == "active"


async def test_member_that_cannot_start_is_stopped_and_leaves_no_state(world: World) -> None:
    broken = world.member = FakeMember(FailedPrecondition("the leader cannot reach it"))
    with pytest.raises(FailedPrecondition, match="cannot reach"):
        await world.node.join(JoinRequest())
    assert broken.calls == ["enter", "stop"]
    assert world.remaining_files() == set()
    world.member = FakeMember()
    await world.node.join(JoinRequest())
    assert world.node.status().state == "active"


async def test_cancelled_join_leaves_no_state(world: World) -> None:
    world.member = FakeMember(asyncio.CancelledError())
    with pytest.raises(asyncio.CancelledError):
        await world.node.join(JoinRequest())
    assert world.member.calls == ["enter", "stop"]
    assert world.remaining_files() == set()


async def test_leaving_worker_removes_its_state(world: World) -> None:
    await world.node.join(JoinRequest())
    await world.node.leave(force=False)
    assert world.member.calls == ["enter", "leave"]
    assert world.remaining_files() == set()
    assert world.node.status() == LocalNode()


@pytest.mark.parametrize(
    ("managers", "warning"), [(1, "Removing the last manager erases all"), (3, "leaves 2 managers out of 3")]
)
async def test_manager_can_leave_only_with_force(world: World, managers: int, warning: str) -> None:
    world.member = FakeMember(managers=managers)
    await world.node.init(InitRequest())
    with pytest.raises(Unavailable, match=rf"{warning}.*`--force`"):
        await world.node.leave(force=False)
    assert world.node.status().state == "active"
    await world.node.leave(force=True)
    assert world.remaining_files() == set()


async def test_restarted_daemon_rejoins_its_cluster(world: World) -> None:
    world.save_state()
    await world.node.resume()
    assert world.member.calls == ["resume"]
    assert world.node.status().state == "active"
    await world.node.stop()
    assert world.remaining_files() == {NODE_FILE, "certificates", "machine.json"}


async def test_failed_resume_is_reported_and_retried(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(local, "_RESUME_RETRY", 0.0)
    world.save_state()
    (world.state.path / NODE_FILE).rename(world.state.path / "aside")
    (world.state.path / NODE_FILE).write_text("{")
    resuming = asyncio.create_task(world.node.resume())
    await wait_for_error(world.node)
    assert "is damaged" in world.node.status().error
    with pytest.raises(AlreadyInSwarm):
        await world.node.join(JoinRequest())
    (world.state.path / "aside").rename(world.state.path / NODE_FILE)
    await resuming
    assert world.node.status().state == "active"


async def test_removed_worker_does_not_suggest_a_promotion(world: World) -> None:
    await world.node.join(JoinRequest())
    world.member.removal = "node n1 was removed from the cluster"
    with pytest.raises(Unavailable, match="was removed"):
        world.node.control()


async def test_failed_manager_reports_its_error(world: World) -> None:
    await world.node.join(JoinRequest())
    with pytest.raises(NotManager):
        world.node.control()
    world.member.identity.role = Role.MANAGER
    with pytest.raises(Unavailable, match="the manager is starting"):
        world.node.control()
    world.member.error = "the disk is full"
    with pytest.raises(Unavailable, match="cannot serve the request: the disk is full"):
        world.node.control()


async def test_full_disk_is_reported_at_join(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    def full() -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(world, "save_state", full)
    with pytest.raises(Unavailable, match=r"No space left.*make space on the disk"):
        await world.node.join(JoinRequest())
    assert world.remaining_files() == set()
    assert world.node.status() == LocalNode()


async def test_join_is_refused_while_the_state_cannot_be_read(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(local, "_RESUME_RETRY", 0.0)
    world.save_state()
    (world.state.path / NODE_FILE).unlink()
    (world.state.path / NODE_FILE).mkdir()
    resuming = asyncio.create_task(world.node.resume())
    await wait_for_error(world.node)
    with pytest.raises(AlreadyInSwarm):
        await world.node.join(JoinRequest())
    with pytest.raises(Unavailable, match="cannot serve the request"):
        world.node.control()
    (world.state.path / NODE_FILE).rmdir()
    await resuming


async def test_node_without_certificate_can_leave_with_force(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(local, "_RESUME_RETRY", 0.0)
    world.state.save(MEMBERSHIP)
    resuming = asyncio.create_task(world.node.resume())
    await wait_for_error(world.node)
    assert "leave --force" in world.node.status().error
    await world.node.leave(force=True)
    await resuming
    assert world.node.status() == LocalNode()
    assert world.remaining_files() == set()
