"""Tests how the control API reads and changes the cluster object.

Ids in test names refer to docs/internals/swarm-behaviour.md.
"""

from dataclasses import replace

import pytest

from core.errors import FailedPrecondition, InvalidArgument, OutOfSequence
from core.model import RootCA
from identity.root import create_root
from manager.control import Rotations
from manager.control.api import NO_ROTATIONS
from tests.support.memory.control_world import ControlWorld


@pytest.fixture
async def world() -> ControlWorld:
    made = ControlWorld()
    await made.create_cluster()
    return made


async def test_answers_do_not_contain_the_root_key(world: ControlWorld):
    cluster = await world.control.get_cluster()
    assert cluster.root_ca.key == b""
    assert cluster.root_ca.cert
    assert cluster.root_ca.worker_token
    updated = await world.control.update_cluster(cluster.meta.version, cluster.spec)
    assert updated.root_ca.key == b""
    assert world.cluster.root_ca.key


async def test_worker_and_manager_tokens_are_rotated_separately(world: ControlWorld):
    before = await world.control.get_cluster()
    after = await world.control.update_cluster(before.meta.version, before.spec, Rotations(worker_token=True))
    assert after.root_ca.worker_token != before.root_ca.worker_token
    assert after.root_ca.manager_token == before.root_ca.manager_token
    with pytest.raises(OutOfSequence):
        await world.control.update_cluster(before.meta.version, before.spec, Rotations(manager_token=True))
    spec = replace(after.spec, task_history_limit=9)
    last = await world.control.update_cluster(after.meta.version, spec, Rotations(manager_token=True))
    assert last.root_ca.manager_token != before.root_ca.manager_token
    assert (last.root_ca.worker_token, last.spec.task_history_limit) == (after.root_ca.worker_token, 9)


async def test_reading_an_empty_store_raises_failed_precondition():
    with pytest.raises(FailedPrecondition, match="is being formed"):
        await ControlWorld().control.get_cluster()


async def test_invalid_settings_are_refused(world: ControlWorld):
    before = await world.control.get_cluster()
    with pytest.raises(InvalidArgument, match="heartbeat"):
        await world.control.update_cluster(before.meta.version, replace(before.spec, heartbeat_period=1))
    assert await world.control.get_cluster() == before


async def test_CA_08_unlock_key_exists_only_with_autolock(world: ControlWorld):
    async def change(auto_lock: bool, rotations: Rotations = NO_ROTATIONS) -> bytes:
        cluster = await world.control.get_cluster()
        response = await world.control.update_cluster(
            cluster.meta.version, replace(cluster.spec, auto_lock=auto_lock), rotations
        )
        assert response.unlock_key == b"" == (await world.control.get_cluster()).unlock_key
        return await world.control.get_unlock_key()

    assert await world.control.get_unlock_key() == b""
    assert await change(False, Rotations(unlock_key=True)) == b"", "autolock is off"
    first = await change(True)
    assert len(first) == 32
    assert await change(True) == first
    second = await change(True, Rotations(unlock_key=True))
    assert len(second) == 32
    assert second != first
    assert await change(False) == b""
    assert await change(True) not in (first, second)


async def test_CA_06_rotation_uses_a_generated_or_a_given_root(world: ControlWorld):
    async def change(rotations: Rotations = NO_ROTATIONS, forced: int = 0) -> RootCA:
        cluster = await world.control.get_cluster()
        spec = replace(cluster.spec, force_rotate=cluster.spec.force_rotate + forced)
        response = await world.control.update_cluster(cluster.meta.version, spec, rotations)
        assert response.root_ca.key == b""
        assert response.root_ca.rotation is None or response.root_ca.rotation.key == b""
        return world.cluster.root_ca

    before = await change()
    assert before.rotation is None
    assert await change(Rotations(root_cert=before.cert)) == before, "clients may send back the root that they read"
    assert await change(Rotations(root_cert=before.cert, root_key=before.key)) == before
    first = (await change(forced=1)).rotation
    assert first is not None
    assert (await change()).rotation == first
    cert, key = create_root(world.clock.now())
    given = (await change(Rotations(root_cert=cert, root_key=key))).rotation
    assert given is not None
    assert (given.cert, given.key) == (cert, key)
    assert (await change(Rotations(root_cert=cert, root_key=key))).rotation == given
    with pytest.raises(FailedPrecondition, match="is the cluster's present one"):
        await change(Rotations(root_cert=before.cert, root_key=before.key))
    assert world.cluster.root_ca.rotation == given


async def test_root_certificate_and_key_must_be_given_together(world: ControlWorld):
    cluster = await world.control.get_cluster()
    foreign, key = create_root(world.clock.now())
    with pytest.raises(InvalidArgument, match="does not support external certificate authorities"):
        await world.control.update_cluster(cluster.meta.version, cluster.spec, Rotations(root_cert=foreign))
    with pytest.raises(InvalidArgument, match="without its certificate"):
        await world.control.update_cluster(cluster.meta.version, cluster.spec, Rotations(root_key=key))
    assert await world.control.get_cluster() == cluster
