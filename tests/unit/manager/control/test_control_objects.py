"""The control calls for all kinds of objects, and for volume commands, on a leader and through a follower."""

from dataclasses import replace
from typing import Any

import pytest

from core.errors import AlreadyExists, FailedPrecondition, InvalidArgument, NotFound, ResourceExhausted
from core.model import (
    BackupTarget,
    BackupTargetSpec,
    Cluster,
    Config,
    ConfigSpec,
    Meta,
    Network,
    NetworkSpec,
    Node,
    Secret,
    SecretSpec,
    Volume,
    VolumeAction,
    VolumeCommand,
    VolumeSpec,
)
from core.settings.volumes import BACKUP, PLACEMENT
from manager.state.store import KINDS
from tests.support.memory.control_world import ControlWorld
from tests.unit.manager.control import routed_cluster

TARGET = BackupTarget(spec=BackupTargetSpec("offsite", {"a": "b"}, "/mnt/backups", "keys"))
PIN = VolumeCommand(VolumeAction.UPDATE, "data", labels={PLACEMENT: "pin"})


@pytest.fixture(autouse=True)
async def objects(world: ControlWorld) -> None:
    await world.control.create_object(Secret(spec=SecretSpec("keys", data=b"RESTIC_PASSWORD=x")), b"keys")
    await world.change(lambda tx: tx.create(Volume("volume1", spec=VolumeSpec("data"))))


@pytest.mark.parametrize(
    "item",
    [
        TARGET,
        Secret(spec=SecretSpec("offsite", data=b"x")),
        Config(spec=ConfigSpec("offsite", data=b"x")),
        Network(spec=NetworkSpec("offsite")),
    ],
    ids=lambda item: type(item).__name__,
)
async def test_follower_forwards_creation_and_removal(cluster: routed_cluster.Cluster, world: ControlWorld, item: Any):
    kind = type(item)
    made_id = await cluster.control.create_object(item, b"1")
    assert world.store.get(kind, made_id).spec == item.spec
    assert await cluster.control.create_object(item, b"1") == made_id
    with pytest.raises(AlreadyExists, match="offsite already exists"):
        await cluster.control.create_object(item, b"2")
    with pytest.raises(InvalidArgument, match=r"already used to create [\w ]+ offsite"):
        await cluster.control.create_object(kind(spec=replace(item.spec, name="other")), b"1")
    await cluster.control.remove_object(kind, made_id[:10])
    assert await world.control.list_objects(kind, {"name": ["offsite"]}) == []
    with pytest.raises(NotFound, match="offsite not found"):
        await cluster.control.remove_object(kind, "offsite")


async def test_only_the_spec_of_a_new_object_is_used(world: ControlWorld):
    item = Secret("mine", Meta(9, 9, 9), SecretSpec("one", data=b"x"), revision=7, superseded_by="other")
    made = await world.control.get_object(Secret, await world.control.create_object(item, b"1"))
    assert (made.id != "mine", made.revision, made.superseded_by) == (True, 1, "")


async def test_kinds_with_their_own_calls_are_refused(cluster: routed_cluster.Cluster, world: ControlWorld):
    await world.add_node("n1")
    with pytest.raises(InvalidArgument, match="cannot create or remove a node"):
        await cluster.control.remove_object(Node, "n1")
    with pytest.raises(InvalidArgument, match="cannot create or remove a volume"):
        await cluster.control.create_object(Volume(spec=VolumeSpec("new")), b"1")


async def test_too_large_requests_are_refused(world: ControlWorld):
    labels = {"a": "x" * (1 << 19)}
    with pytest.raises(ResourceExhausted):
        await world.control.create_object(BackupTarget(spec=replace(TARGET.spec, labels=labels)), b"1")
    with pytest.raises(ResourceExhausted):
        await world.control.command_volume(replace(PIN, labels=labels))


async def test_follower_reads_every_kind_from_its_own_store_after_the_barrier(cluster: routed_cluster.Cluster):
    for kind in KINDS.values():
        assert await cluster.control.list_objects(kind, {}) == []
        with pytest.raises(NotFound):
            await cluster.control.get_object(kind, "data")
    assert (await cluster.control.read_state()).view is cluster.local.store
    assert cluster.local.barriers == 2 * len(KINDS) + 1


async def test_confidential_parts_are_not_returned(world: ControlWorld):
    stored = world.store.cluster
    await world.change(
        lambda tx: tx.update(replace(stored, root_ca=replace(stored.root_ca, key=b"k"), unlock_key=b"u"))
    )
    for found in (await world.control.get_object(Cluster, stored.id), *await world.control.list_objects(Cluster, {})):
        assert (found.root_ca.key, found.unlock_key) == (b"", b"")


async def test_volume_is_found_only_by_its_exact_name_or_id(world: ControlWorld):
    for ref in ("data", "volume1"):
        assert (await world.control.get_object(Volume, ref)).id == "volume1"
    for ref in ("dat", "DATA", "volume", ""):
        with pytest.raises(NotFound):
            await world.control.get_object(Volume, ref)
    with pytest.raises(NotFound):
        await world.control.command_volume(VolumeCommand(VolumeAction.REMOVE, "volume"))


async def test_follower_forwards_volume_commands_and_their_errors(cluster: routed_cluster.Cluster, world: ControlWorld):
    await cluster.control.create_object(TARGET, b"1")
    await cluster.control.command_volume(replace(PIN, name="volume1", labels={BACKUP: "offsite"}))
    assert world.store.named(Volume, "data").spec.labels == {BACKUP: "offsite"}
    with pytest.raises(FailedPrecondition, match="volume data uses the backup target offsite"):
        await cluster.control.remove_object(BackupTarget, "offsite")
    with pytest.raises(FailedPrecondition, match="not being moved"):
        await cluster.control.command_volume(VolumeCommand(VolumeAction.CANCEL, "data"))
