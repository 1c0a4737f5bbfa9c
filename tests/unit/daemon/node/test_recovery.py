"""Recovery with --force-new-cluster or from a backup, with real managers.

Ids in test names refer to docs/internals/swarm-behaviour.md.
"""

import asyncio
import errno
import socket
from collections.abc import AsyncIterator, Iterable
from pathlib import Path

import pytest

from core.clock import WallClock
from core.errors import FailedPrecondition, InvalidArgument, PermissionDenied, Unavailable
from core.model import ContainerSpec, Role, ServiceSpec, TaskSpec
from identity.files import NodeKeys, save
from identity.keys import new_key_and_csr
from identity.model import PemBundle
from identity.root import HOUR, issue
from manager.server import recovery
from manager.state.backup import sealed
from pyswarm.daemon.node import recovery as local_recovery
from pyswarm.daemon.node.state import NODE_FILE, StateDir
from pyswarm.daemon.node_api import AlreadyInSwarm, InitRequest, JoinRequest, NotManager, RestoreRequest
from tests.support.saved_credentials import load_credentials
from tests.support.servers.local_nodes import LocalNode, local_nodes
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow
PASSPHRASE = "correct horse battery staple"


@pytest.fixture
async def nodes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[list[LocalNode]]:
    monkeypatch.setattr(sealed, "_SCRYPT_N", 2)
    monkeypatch.setattr(local_recovery, "_CONTACT_SECONDS", 0.5)
    async with local_nodes(tmp_path, 3, monkeypatch) as made:
        yield made


async def create_cluster(nodes: list[LocalNode], managers: int) -> None:
    first, *others = nodes[:managers]
    await first.init()
    for other in others:
        await other.join_as_manager(first)
    await first.api.control().create_service(
        ServiceSpec("web", task=TaskSpec(ContainerSpec(image="busybox")), replicas=2), b"web"
    )


async def stream(pieces: Iterable[bytes]) -> AsyncIterator[bytes]:
    for piece in pieces:
        yield piece


async def services(node: LocalNode) -> list[str]:
    return [service.spec.name for service, _ in await node.api.control().list_services({})]


async def test_RFT_05_forced_new_cluster_keeps_all_data(nodes: list[LocalNode]) -> None:
    await create_cluster(nodes, 3)
    survivor, *lost = nodes
    own_id = survivor.api.status().node_id
    before = await survivor.api.control().get_cluster()
    for node in lost:
        await node.stop()
    await eventually("the other managers are unreachable", lambda: survivor.reachable == 1)
    assert await survivor.init(force_new_cluster=True) == own_id
    after = await survivor.api.control().get_cluster()
    assert (after.id, after.root_ca) == (before.id, before.root_ca)
    assert await services(survivor) == ["web"]
    (listed,) = await survivor.api.control().list_nodes({})
    assert (listed.id, listed.role, listed.manager is not None) == (own_id, Role.MANAGER, True)
    await survivor.stop()
    survivor.start()
    await survivor.api.resume()
    await eventually(
        "the manager leads again", lambda: survivor.api.manager is not None and survivor.api.manager.is_leader
    )
    assert await services(survivor) == ["web"]


async def test_returning_manager_of_the_old_cluster_must_leave_and_join(nodes: list[LocalNode]) -> None:
    await create_cluster(nodes, 3)
    survivor, *lost = nodes
    for node in lost:
        await node.stop()
    await eventually("the other managers are unreachable", lambda: survivor.reachable == 1)
    await survivor.init(force_new_cluster=True)
    back = lost[0]
    back.start()
    await back.api.resume()
    await eventually("the removal is reported", lambda: "removed from the cluster" in back.api.status().error)
    with pytest.raises(Unavailable, match="removed from the cluster"):
        await back.init(force_new_cluster=True)
    assert (back.folder / "raft").exists()
    await back.api.leave(force=True)
    await back.join_as_manager(survivor)
    await eventually("both managers are reachable", lambda: back.reachable == 2)
    assert await services(back) == ["web"]


async def test_removal_is_stored_and_is_undone_only_by_a_later_recovery(nodes: list[LocalNode]) -> None:
    await create_cluster(nodes, 2)
    first, second, _ = nodes
    await second.stop()
    await eventually("the other manager is unreachable", lambda: first.reachable == 1)
    await first.init(force_new_cluster=True)
    second.start()
    await second.api.resume()
    await eventually("the manager has stopped", lambda: "which was recovered at" in second.api.status().error)
    await first.stop()
    await second.stop()
    second.start()
    await second.api.resume()
    with pytest.raises(Unavailable, match=f"removed from the cluster, which was recovered at {first.addr}"):
        second.api.control()
    await second.init(force_new_cluster=True)
    first.start()
    await first.api.resume()
    await eventually("the earlier recovery ends", lambda: f"recovered at {second.addr}" in first.api.status().error)
    assert await services(second) == ["web"]


async def test_force_new_cluster_is_refused_while_there_is_a_quorum(nodes: list[LocalNode]) -> None:
    await create_cluster(nodes, 3)
    one, two, three = nodes
    with pytest.raises(FailedPrecondition, match="3 of 3 managers can be reached"):
        await one.init(force_new_cluster=True)
    await three.stop()
    await eventually("one manager is unreachable", lambda: one.reachable == 2)
    with pytest.raises(FailedPrecondition, match=r"2 of 3 managers can be reached.*stop the others first"):
        await one.init(force_new_cluster=True)
    assert await services(two) == ["web"]


async def test_failed_manager_refuses_force_new_cluster_while_the_others_run(nodes: list[LocalNode]) -> None:
    await create_cluster(nodes, 3)
    one, two, _ = nodes
    await one.stop()
    host, port = one.addr.split(":")
    with socket.create_server((host, int(port))):
        one.start()
        await one.api.resume()
        await eventually("the manager's error is reported", lambda: "cannot run" in one.api.status().error)
        with pytest.raises(FailedPrecondition, match=r"3 of 3 managers can be reached.*stop the others first"):
            await one.init(force_new_cluster=True)
    await eventually("three managers are reachable again", lambda: one.reachable == 3)
    assert await services(two) == ["web"]


async def test_force_new_cluster_before_resume_is_refused_while_the_others_run(nodes: list[LocalNode]) -> None:
    await create_cluster(nodes, 3)
    survivor, *others = nodes
    await survivor.stop()
    survivor.start()
    with pytest.raises(FailedPrecondition, match="3 of 3 managers can be reached"):
        await survivor.init(force_new_cluster=True)
    for node in others:
        await node.stop()
    await survivor.init(force_new_cluster=True)
    assert await services(survivor) == ["web"]
    assert survivor.reachable == 1


async def test_force_new_cluster_needs_a_managers_log(nodes: list[LocalNode]) -> None:
    one, two, _ = nodes
    with pytest.raises(FailedPrecondition, match="holds no manager's state"):
        await one.init(force_new_cluster=True)
    assert one.api.status().state == "inactive"
    await one.init()
    token = (await one.api.control().get_cluster()).root_ca.worker_token
    await two.api.join(JoinRequest(two.addr, two.addr, remote_addrs=(one.addr,), join_token=token))
    with pytest.raises(FailedPrecondition, match="holds no manager's state"):
        await two.init(force_new_cluster=True)
    assert two.api.status().state == "active"


@pytest.mark.parametrize("error", [FailedPrecondition("the log is damaged"), AssertionError()])
async def test_manager_resumes_if_force_new_cluster_cannot_rewrite_its_log(
    nodes: list[LocalNode], monkeypatch: pytest.MonkeyPatch, error: Exception
) -> None:
    await create_cluster(nodes, 1)
    (one, *_) = nodes

    def refuse(*_: object) -> None:
        raise error

    with monkeypatch.context() as patched:
        patched.setattr(recovery, "remove_other_managers", refuse)
        with pytest.raises(type(error)):
            await one.init(force_new_cluster=True)
        assert one.api.status().state == "error"
    await eventually("the manager leads again", lambda: one.api.manager is not None and one.api.manager.is_leader)
    assert await services(one) == ["web"]


async def test_manager_resumes_if_force_new_cluster_fails_on_a_full_disk(
    nodes: list[LocalNode], monkeypatch: pytest.MonkeyPatch
) -> None:
    await create_cluster(nodes, 1)
    (one, *_) = nodes

    def full(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patched:
        patched.setattr(StateDir, "save", full)
        with pytest.raises(Unavailable, match=r"No space left on device.*make space on the disk"):
            await one.init(force_new_cluster=True)
    await eventually("the manager leads again", lambda: one.api.manager is not None and one.api.manager.is_leader)
    assert await services(one) == ["web"]


async def test_forced_new_cluster_survives_a_crash_before_the_membership_is_saved(
    nodes: list[LocalNode], monkeypatch: pytest.MonkeyPatch
) -> None:
    await create_cluster(nodes, 2)
    survivor, lost, _ = nodes
    await lost.stop()
    await eventually("the other manager is unreachable", lambda: survivor.reachable == 1)

    def crash(*_: object) -> None:
        raise KeyboardInterrupt

    with monkeypatch.context() as patched:
        patched.setattr(StateDir, "save", crash)
        with pytest.raises(KeyboardInterrupt):
            await survivor.init(force_new_cluster=True)
    await survivor.stop()
    survivor.start()
    await survivor.api.resume()
    await eventually("the manager leads", lambda: survivor.api.manager is not None and survivor.api.manager.is_leader)
    assert [node.id for node in await survivor.api.control().list_nodes({})] == [survivor.api.status().node_id]
    assert await services(survivor) == ["web"]


async def test_force_new_cluster_with_an_invalid_address_changes_nothing(nodes: list[LocalNode]) -> None:
    await create_cluster(nodes, 1)
    before = nodes[0].api.manager
    with pytest.raises(InvalidArgument, match="neither an IP address nor an interface"):
        await nodes[0].api.init(InitRequest(advertise_addr="nosuch0", force_new_cluster=True))
    assert nodes[0].api.manager is before


async def test_force_new_cluster_can_change_the_managers_address(nodes: list[LocalNode]) -> None:
    await create_cluster(nodes, 1)
    (one, two, _) = nodes
    two_host = two.addr.partition(":")[0]
    await one.api.init(InitRequest(advertise_addr=two_host, force_new_cluster=True))
    assert one.api.status().addr == two_host
    await eventually(
        "the Raft configuration has the new address", lambda: one.api.status().remote_managers[0].addr == two.addr
    )


async def test_restored_backup_keeps_settings_services_and_root_certificate(nodes: list[LocalNode]) -> None:
    await create_cluster(nodes, 2)
    old, other, fresh = nodes
    backup = b"".join(await old.api.backup(PASSPHRASE))
    assert b"PRIVATE KEY" not in backup
    assert b"SWMTKN" not in backup
    before = await old.api.control().get_cluster()
    await old.stop()
    await other.stop()
    request = RestoreRequest(fresh.addr, fresh.addr, PASSPHRASE)
    node_id = await fresh.api.restore(request, stream([backup[:7], backup[7:]]))
    after = await fresh.api.control().get_cluster()
    assert (after.id, after.spec, after.root_ca.cert) == (before.id, before.spec, before.root_ca.cert)
    assert [node.id for node in await fresh.api.control().list_nodes({})] == [node_id]
    assert await services(fresh) == ["web"]
    await fresh.stop()
    fresh.start()
    await fresh.api.resume()
    await eventually("the manager leads", lambda: fresh.api.manager is not None and fresh.api.manager.is_leader)
    assert await services(fresh) == ["web"]
    # A node must leave the old cluster before it can join the restored cluster, which has new join tokens.
    other.start()
    await other.api.resume()
    await other.api.leave(force=True)
    with pytest.raises(PermissionDenied, match="the join token is not valid"):
        await other.api.join(
            JoinRequest(other.addr, other.addr, remote_addrs=(fresh.addr,), join_token=before.root_ca.manager_token)
        )
    await other.api.join(
        JoinRequest(other.addr, other.addr, remote_addrs=(fresh.addr,), join_token=after.root_ca.manager_token)
    )
    assert await services(other) == ["web"]


async def test_backup_outside_a_cluster_and_restore_inside_one_are_refused(nodes: list[LocalNode]) -> None:
    one, two, _ = nodes
    with pytest.raises(NotManager):
        await two.api.backup(PASSPHRASE)
    await one.init()
    backup = list(await one.api.backup(PASSPHRASE))
    with pytest.raises(AlreadyInSwarm):
        await one.api.restore(RestoreRequest(passphrase=PASSPHRASE), stream(backup))


async def test_stalled_restore_blocks_no_other_request_and_is_aborted(
    nodes: list[LocalNode], monkeypatch: pytest.MonkeyPatch
) -> None:
    one, *_ = nodes
    asked, stalled = asyncio.Event(), asyncio.Event()

    async def stalling() -> AsyncIterator[bytes]:
        yield b"the beginning"
        asked.set()
        await stalled.wait()

    upload = asyncio.create_task(one.api.restore(RestoreRequest(passphrase=PASSPHRASE), stalling()))
    await asked.wait()
    await one.init()
    stalled.set()
    with pytest.raises(AlreadyInSwarm):
        await upload
    await one.api.leave(force=True)
    monkeypatch.setattr(local_recovery, "_STALL_SECONDS", 0.1)
    stalled.clear()
    with pytest.raises(Unavailable, match=r"the upload of the backup stalled for 0.1 s; run `pyswarm restore` again"):
        await one.api.restore(RestoreRequest(passphrase=PASSPHRASE), stalling())


@pytest.mark.parametrize(("passphrase", "keep"), [("another passphrase", 1.0), (PASSPHRASE, 0.5), (PASSPHRASE, 0.01)])
async def test_failed_restore_leaves_no_state(nodes: list[LocalNode], passphrase: str, keep: float) -> None:
    one, two, _ = nodes
    await one.init()
    backup = b"".join(await one.api.backup(PASSPHRASE))
    request = RestoreRequest(two.addr, two.addr, passphrase)
    with pytest.raises(InvalidArgument, match="backup"):
        await two.api.restore(request, stream([backup[: int(keep * len(backup))]]))
    assert [path.name for path in two.folder.iterdir()] == ["lock"]
    assert two.api.status().state == "inactive"


async def test_unfinished_restore_is_discarded_after_a_crash(nodes: list[LocalNode]) -> None:
    one, two, _ = nodes
    await one.init()
    backup = b"".join(await one.api.backup(PASSPHRASE))
    request = RestoreRequest(two.addr, two.addr, PASSPHRASE, is_trial=True)
    await two.api.restore(request, stream([backup]))
    await two.stop()
    (two.folder / NODE_FILE).unlink()
    two.start()
    await two.api.resume()
    assert two.api.status().state == "inactive"
    await two.join_as_manager(one)
    await eventually("both managers are reachable", lambda: two.reachable == 2)


async def test_CA_09_forced_new_cluster_renews_the_managers_expired_certificate(nodes: list[LocalNode]) -> None:
    await create_cluster(nodes, 2)
    survivor, lost, _ = nodes
    manager = survivor.api.manager
    assert manager is not None
    assert manager.store.cluster is not None
    root, folder = manager.store.cluster.root_ca, survivor.folder / "certificates"
    await lost.stop()
    await survivor.stop()
    before = load_credentials(folder)
    assert before is not None
    key, csr = new_key_and_csr()
    two_days_ago = WallClock().now() - 48 * HOUR
    expired = issue(root.cert, root.key, csr, before.identity, two_days_ago, HOUR)
    save(folder, NodeKeys(PemBundle(key, expired, root.cert)))
    survivor.start()
    await survivor.api.resume()
    await survivor.init(force_new_cluster=True)
    await eventually("the node has a session", lambda: survivor.api.connected)
    after = load_credentials(folder)
    assert after is not None
    assert after.expires_at > WallClock().now()
    assert await services(survivor) == ["web"]
