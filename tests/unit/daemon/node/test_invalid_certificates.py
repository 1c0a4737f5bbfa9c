"""Real nodes whose certificates are outside their validity, as after a wrong clock or a long time without power."""

import time
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from core.clock import WallClock
from core.errors import PermissionDenied, Removed
from core.model import RootCA
from identity import root as root_module
from identity.certificates import read_leaf
from identity.files import NodeKeys, save
from identity.keys import new_key_and_csr
from identity.model import PemBundle
from identity.root import BACKDATE, ROOT_LIFETIME
from manager.control import Rotations
from pyswarm.daemon.node import bootstrap
from pyswarm.daemon.node_api import JoinRequest
from raft import Locked
from raft.storage.keys import load_keys
from tests.support.data.certificates import DAY, issue_with_start_date
from tests.support.fakes.clock import ManualClock
from tests.support.saved_credentials import load_credentials
from tests.support.servers.local_nodes import LocalNode, local_nodes
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


@pytest.fixture
async def nodes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[list[LocalNode]]:
    async with local_nodes(tmp_path, 4, monkeypatch) as made:
        yield made


async def join(node: LocalNode, manager: LocalNode, token: str) -> None:
    await node.api.join(JoinRequest(node.addr, node.addr, remote_addrs=(manager.addr,), join_token=token))


async def form(managers: list[LocalNode], worker: LocalNode) -> RootCA:
    first, *others = managers
    await first.init()
    for other in others:
        await other.join_as_manager(first)
    root = first.api.manager.store.cluster.root_ca
    await join(worker, first, root.worker_token)
    return root


async def restart_with_certificates_of(signed_at: int, root: RootCA, *nodes: LocalNode) -> None:
    """Give the nodes the certificates that version 0.6.0 stores at the time `signed_at`."""
    for node in nodes:
        await node.stop()
    for node in nodes:
        folder = node.folder / "certificates"
        key, csr = new_key_and_csr()
        identity = load_credentials(folder).identity
        certificate = issue_with_start_date(root.cert, root.key, csr, identity, signed_at, 90 * DAY)
        save(folder, NodeKeys(PemBundle(key, certificate, root.cert)))
        node.start()
        await node.api.resume()


async def wait_for_sessions(*nodes: LocalNode) -> None:
    await eventually("all have sessions", lambda: all(n.api.connected and not n.api.status().error for n in nodes))


@pytest.mark.parametrize("count", [1, 3])
async def test_certificates_that_are_not_valid_yet_are_replaced_without_a_command(nodes: list[LocalNode], count: int):
    managers, worker = nodes[:count], nodes[-1]
    root = await form(managers, worker)
    await restart_with_certificates_of(time.time_ns() + 80 * DAY, root, *managers, worker)
    await wait_for_sessions(*managers, worker)


@pytest.mark.parametrize("count", [1, 3])
async def test_CA_09_after_the_expiry_managers_return_alone_and_a_worker_by_joining(nodes: list[LocalNode], count: int):
    managers, worker = nodes[:count], nodes[-1]
    root = await form(managers, worker)
    ids = {node.api.status().node_id for node in (*managers, worker)}
    await restart_with_certificates_of(time.time_ns() - 200 * DAY, root, *managers, worker)
    await wait_for_sessions(*managers)
    assert "pyswarm join-token worker" in worker.api.status().error
    follower = next((node for node in managers if not node.api.manager.is_leader), managers[0])
    with pytest.raises(PermissionDenied, match="rotated or mistyped"):
        await join(worker, follower, root.worker_token[:-25] + "0" * 25)
    await join(worker, follower, root.worker_token)
    assert (worker.api.connected, worker.api.status().error) == (True, "")
    assert {node.id for node in await follower.api.control().list_nodes({})} == ids


async def test_manager_without_a_leader_signs_its_own_certificate_after_autolock_was_turned_on(
    nodes: list[LocalNode], monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second, *_ = nodes
    await first.init()
    await second.join_as_manager(first)
    cluster = await first.api.control().get_cluster()
    await first.api.control().update_cluster(cluster.meta.version, replace(cluster.spec, auto_lock=True), Rotations())
    await eventually("the log is locked", lambda: is_locked(second.folder / "raft"))
    await first.stop()
    manager = second.api.manager
    await eventually("there is no leader", lambda: not any(member.leader for member in manager.members))
    later = time.time_ns() + 200 * DAY
    monkeypatch.setattr(WallClock, "now", lambda _: later)
    response = await manager.authority.renew_own(new_key_and_csr()[1])
    assert read_leaf(response.certificate).expires_at > later


def is_locked(log: Path) -> bool:
    try:
        load_keys(log, b"")
    except Locked:
        return True
    return False


async def test_CA_10_removed_worker_with_an_expired_certificate_is_told_to_leave(nodes: list[LocalNode]) -> None:
    manager, worker, *_ = nodes
    root = await form([manager], worker)
    node_id = worker.api.status().node_id
    await restart_with_certificates_of(time.time_ns() - 200 * DAY, root, worker)
    await manager.api.control().remove_node(node_id, force=True)
    with pytest.raises(Removed):
        await join(worker, manager, root.worker_token)


@pytest.mark.parametrize("now", [60 * 10**9, time.time_ns() + 3650 * DAY], ids=["1970", "ten years ahead"])
async def test_cluster_that_was_created_with_a_wrong_clock_admits_a_worker(
    nodes: list[LocalNode], monkeypatch: pytest.MonkeyPatch, now: int
) -> None:
    monkeypatch.setattr(bootstrap, "WallClock", lambda: ManualClock(now))
    manager, worker, *_ = nodes
    await manager.init()
    await wait_for_sessions(manager)
    await join(worker, manager, (await manager.api.control().get_cluster()).root_ca.worker_token)
    await wait_for_sessions(worker)


async def test_root_of_0_6_that_is_not_valid_yet_is_replaced_by_a_rotation(
    nodes: list[LocalNode], monkeypatch: pytest.MonkeyPatch
) -> None:
    manager = nodes[0]
    with monkeypatch.context() as patched:
        patched.setattr(bootstrap, "WallClock", lambda: ManualClock(time.time_ns() + 80 * DAY))
        patched.setattr(root_module, "root_validity", lambda now: (now - BACKDATE, now + ROOT_LIFETIME))
        await manager.init()
    await eventually("the remedy is shown", lambda: "pyswarm ca --rotate" in manager.api.status().error)
    cluster = await manager.api.control().get_cluster()
    spec = replace(cluster.spec, force_rotate=cluster.spec.force_rotate + 1)
    await manager.api.control().update_cluster(cluster.meta.version, spec, Rotations())
    await wait_for_sessions(manager)
    await eventually("the rotation has ended", lambda: manager.api.manager.store.cluster.root_ca.rotation is None)
