"""Tests autolock with real managers, real gRPC and a fake Docker Engine.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from core.errors import FailedPrecondition, InvalidArgument, NotFound, OutOfSequence
from core.model import ContainerSpec, Role, ServiceSpec, TaskSpec
from identity.files import Locked, load
from identity.unlock import unlock_key_text
from manager.control import Rotations
from manager.state.backup import sealed
from pyswarm.daemon.node import recovery as local_recovery
from pyswarm.daemon.node_api import InitRequest, JoinRequest, NotLocked, NotManager, RestoreRequest, SwarmLocked
from raft import Locked as LogLocked
from raft import inspect_log
from tests.support.servers.local_nodes import LocalNode, local_nodes
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


@pytest.fixture
async def nodes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[list[LocalNode]]:
    monkeypatch.setattr(local_recovery, "_CONTACT_SECONDS", 0.5)
    async with local_nodes(tmp_path, 3, monkeypatch) as made:
        yield made


async def set_autolock(node: LocalNode, wanted: bool, rotate: bool = False) -> bytes:
    """Change the autolock setting and return the unlock key."""
    control = node.api.control()
    cluster = await control.get_cluster()
    spec = replace(cluster.spec, auto_lock=wanted)
    await control.update_cluster(cluster.meta.version, spec, Rotations(unlock_key=rotate))
    return await control.get_unlock_key()


def keys_locked(node: LocalNode) -> bool:
    try:
        load(node.folder / "certificates")
    except Locked:
        return True
    return False


def log_locked(node: LocalNode) -> bool:
    try:
        inspect_log(node.folder / "raft")
    except LogLocked:
        return True
    except FailedPrecondition:
        # The log's state is unknown while the log is written. Return a state that differs from the keys' state, so that
        # `wait_for_lock_state` tries again.
        return not keys_locked(node)
    return False


def opens_with(node: LocalNode, key: bytes) -> bool:
    try:
        keys = load(node.folder / "certificates", key)
    except Locked:
        return False
    return keys is not None and len(keys.log_keys) == 1


async def wait_for_lock_state(node: LocalNode, key: bytes) -> None:
    """Wait until the node's keys and log are locked with `key`, or unlocked if `key` is empty."""
    if key:
        await eventually(
            "the keys and the log are locked", lambda: keys_locked(node) and opens_with(node, key) and log_locked(node)
        )
    else:
        await eventually(
            "the keys and the log are unlocked",
            lambda: not keys_locked(node) and opens_with(node, b"") and not log_locked(node),
        )


async def restart(node: LocalNode) -> None:
    await node.stop()
    node.start()
    await node.api.resume()


async def create_service_web(node: LocalNode) -> None:
    spec = ServiceSpec("web", task=TaskSpec(ContainerSpec(image="busybox")), replicas=2)
    await node.api.control().create_service(spec, b"web")


async def join_as_worker(node: LocalNode, other: LocalNode) -> None:
    token = (await other.api.control().get_cluster()).root_ca.worker_token
    await node.api.join(JoinRequest(node.addr, node.addr, remote_addrs=(other.addr,), join_token=token))


async def set_role(by: LocalNode, node: LocalNode, role: Role) -> None:
    control = by.api.control()
    await eventually("the node has a session", lambda: node.api.connected)
    while True:
        found = await control.get_node(node.api.status().node_id)
        try:
            await control.update_node(found.id, found.meta.version, replace(found.spec, role=role))
            break
        except OutOfSequence:
            continue
    await eventually("the node has its new role", lambda: node.api.status().is_manager is (role is Role.MANAGER))


async def test_CA_08_restarted_manager_needs_the_unlock_key(nodes: list[LocalNode]) -> None:
    one, two, worker = nodes
    await one.init()
    await two.join_as_manager(one)
    await join_as_worker(worker, one)
    await create_service_web(one)
    with pytest.raises(NotLocked):
        await one.api.unlock("x")
    key = await set_autolock(two, True)
    for node in (one, two):
        await wait_for_lock_state(node, key)
    assert not keys_locked(worker)

    await restart(two)
    assert two.api.status().state == "locked"
    assert "needs to be unlocked" in two.api.status().error
    for refused in (two.api.control, lambda: two.api._check_in_no_cluster()):
        with pytest.raises(SwarmLocked):
            refused()
    with pytest.raises(SwarmLocked):
        await two.init(force_new_cluster=True)
    with pytest.raises(InvalidArgument, match="looks like SWMKEY"):
        await two.api.unlock("SWMKEY-1-nonsense")
    with pytest.raises(InvalidArgument, match="invalid key provided"):
        await two.api.unlock(unlock_key_text(b"k" * 32))
    assert two.api.status().state == "locked"
    await two.api.unlock(f"{unlock_key_text(key)}\n")
    await eventually("both managers are reachable", lambda: two.reachable == 2)
    assert (await two.api.control().get_service("web")).spec.name == "web"

    await restart(worker)
    await eventually("the node has a session", lambda: worker.api.connected)
    with pytest.raises(NotManager):
        await worker.api.unlock(unlock_key_text(key))


async def test_CA_08_changes_of_autolock_reach_all_managers(nodes: list[LocalNode]) -> None:
    one, two, late = nodes
    await one.api.init(InitRequest(one.addr, one.addr, spec=replace(InitRequest().spec, auto_lock=True)))
    await two.join_as_manager(one)
    first = await one.api.control().get_unlock_key()
    for node in (one, two):
        await wait_for_lock_state(node, first)
    second = await set_autolock(two, True, rotate=True)
    assert second != first
    for node in (one, two):
        await wait_for_lock_state(node, second)
        assert not opens_with(node, first)
    await late.join_as_manager(one)
    await wait_for_lock_state(late, second)

    await restart(one)
    with pytest.raises(InvalidArgument, match="was changed while this manager was stopped"):
        await one.api.unlock(unlock_key_text(first))
    await one.api.unlock(unlock_key_text(second))
    await eventually("three managers are reachable", lambda: one.reachable == 3)
    assert await set_autolock(one, False) == b""
    for node in nodes:
        await wait_for_lock_state(node, b"")
    await restart(one)
    await eventually("three managers are reachable", lambda: one.reachable == 3)


async def test_CA_08_rotated_key_reaches_a_manager_after_its_unlock(nodes: list[LocalNode]) -> None:
    one, two, three = nodes
    await one.init()
    await two.join_as_manager(one)
    await three.join_as_manager(one)
    first = await set_autolock(one, True)
    await wait_for_lock_state(three, first)
    await restart(three)
    second = await set_autolock(one, True, rotate=True)
    with pytest.raises(InvalidArgument):
        await three.api.unlock(unlock_key_text(second))
    await three.api.unlock(unlock_key_text(first))
    await wait_for_lock_state(three, second)


async def test_CA_08_promotion_locks_a_nodes_keys_and_demotion_unlocks_them(nodes: list[LocalNode]) -> None:
    one, two, three = nodes
    await one.init()
    await two.join_as_manager(one)
    await join_as_worker(three, one)
    key = await set_autolock(one, True)
    await set_role(one, three, Role.MANAGER)
    await wait_for_lock_state(three, key)
    await restart(three)
    assert three.api.status().state == "locked"
    await three.api.unlock(unlock_key_text(key))
    await eventually("three managers are reachable", lambda: three.reachable == 3)
    await set_role(one, three, Role.WORKER)
    await eventually("the keys are unlocked", lambda: not keys_locked(three))
    await restart(three)
    await eventually("the node has a session", lambda: three.api.connected)
    assert three.api.status().state == "active"
    await set_role(one, three, Role.MANAGER)
    await wait_for_lock_state(three, key)


async def test_CA_08_unlocked_manager_can_force_a_new_cluster(nodes: list[LocalNode]) -> None:
    one, two, _ = nodes
    await one.init()
    await two.join_as_manager(one)
    await create_service_web(one)
    key = await set_autolock(one, True)
    await wait_for_lock_state(one, key)
    await two.stop()
    await restart(one)
    await one.api.unlock(unlock_key_text(key))
    await one.init(force_new_cluster=True)
    assert (await one.api.control().get_service("web")).spec.name == "web"
    await wait_for_lock_state(one, key)
    await restart(one)
    assert one.api.status().state == "locked"
    await one.api.unlock(unlock_key_text(key))
    assert (await one.api.control().get_service("web")).spec.name == "web"


async def test_CA_08_restored_cluster_keeps_its_unlock_key(
    nodes: list[LocalNode], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sealed, "_SCRYPT_N", 2)
    one, two, _ = nodes
    await one.init()
    key = await set_autolock(one, True)
    backup = b"".join(await one.api.backup("correct horse battery staple"))
    await one.stop()

    async def stream() -> AsyncIterator[bytes]:
        yield backup

    await two.api.restore(RestoreRequest(two.addr, two.addr, "correct horse battery staple"), stream())
    await wait_for_lock_state(two, key)
    await restart(two)
    await two.api.unlock(unlock_key_text(key))
    assert await two.api.control().get_unlock_key() == key


async def test_CA_08_locked_manager_can_leave_only_with_force(nodes: list[LocalNode]) -> None:
    one, *_ = nodes
    await one.init()
    await wait_for_lock_state(one, await set_autolock(one, True))
    await restart(one)
    with pytest.raises(SwarmLocked):
        await one.api.leave(force=False)
    await one.api.leave(force=True)
    assert one.api.status().state == "inactive"
    with pytest.raises(NotManager):
        await one.api.unlock("x")
    await one.init()
    with pytest.raises(NotFound):
        await one.api.control().get_service("web")
    assert not keys_locked(one)
