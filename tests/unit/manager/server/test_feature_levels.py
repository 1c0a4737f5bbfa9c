"""Tests that values are refused or left out if some managers do not support them yet.

A manager's level determines which fields it can store. For these tests, some existing fields are marked as newer.
"""

import asyncio
from collections.abc import Iterator
from dataclasses import replace

import pytest
from google.protobuf.descriptor import FieldDescriptor

from core import newer_values
from core.errors import FailedPrecondition
from core.levels import LEVEL
from core.model import (
    Config,
    ConfigSpec,
    ContainerSpec,
    Mount,
    MountType,
    Node,
    NodeDescription,
    Service,
    ServiceSpec,
    Task,
    TaskSpec,
    TaskStatus,
)
from core.newer_values import newer_than
from proto import model_pb2, store_pb2
from raft import Member
from tests.support.fakes.clock import ManualClock
from tests.support.memory.one_manager import OneManager

SINCE = {
    model_pb2.ContainerSpec.DESCRIPTOR.fields_by_name["dir"]: LEVEL,
    model_pb2.Service.DESCRIPTOR.fields_by_name["error"]: LEVEL,
    model_pb2.TaskStatus.DESCRIPTOR.fields_by_name["message"]: LEVEL,
    store_pb2.Change.DESCRIPTOR.fields_by_name["config"]: LEVEL,
}
NUMBERS = {model_pb2.Mount.DESCRIPTOR.fields_by_name["type"]: {int(MountType.TMPFS): LEVEL}}


@pytest.fixture(autouse=True)
def _marks(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    def forget() -> None:
        newer_values.can_be_newer.cache_clear()
        newer_values._can_hold_newer.cache_clear()

    def numbers(field: FieldDescriptor) -> dict[int, int]:
        return NUMBERS.get(field, {})

    monkeypatch.setattr(newer_values, "_since", lambda field: SINCE.get(field, 0))
    monkeypatch.setattr(newer_values, "_numbers", numbers)
    forget()
    yield
    monkeypatch.undo()
    forget()


@pytest.fixture
async def manager() -> OneManager:
    """The leader of a cluster in which the manager `old` supports only the first level."""
    manager = OneManager(ManualClock())
    await manager.create_cluster()
    await manager.change(lambda tx: tx.create(Node(id="old", description=NodeDescription(hostname="m1"))))
    await set_level(manager, 1)
    members = (
        Member("old", "m1:2377", True, False, level=1),
        Member("new", "m2:2377", True, True, level=LEVEL),
        Member("gone", "m3:2377", False, False),
    )
    manager.consensus.members = lambda: members  # type: ignore[method-assign]
    return manager


async def set_level(manager: OneManager, level: int) -> None:
    await manager.change(lambda tx: tx.update(replace(manager.cluster, level=level)))


def service(container: ContainerSpec, **fields: str) -> Service:
    return Service(id="s1", spec=ServiceSpec(name="web", task=TaskSpec(container=container)), **fields)


def test_newer_values_are_reported_with_their_paths() -> None:
    message = model_pb2.ServiceSpec()
    message.task.container.dir = "/srv"
    message.task.container.mounts.add(type=int(MountType.BIND))
    message.task.container.mounts.add(type=int(MountType.TMPFS))
    assert [item.path for item in newer_than(1, message)] == ["task.container.dir", "task.container.mounts.type"]
    assert not newer_than(LEVEL, message)


@pytest.mark.parametrize(
    "container", [ContainerSpec(dir="/srv"), ContainerSpec(mounts=(Mount(type=MountType.TMPFS, target="/t"),))]
)
async def test_outdated_managers_are_named_in_the_error_for_a_newer_value(
    manager: OneManager, container: ContainerSpec
) -> None:
    with pytest.raises(
        FailedPrecondition,
        match=r"service.spec.task.container.\S+ cannot be stored .* on m1, gone \(its version is unknown",
    ):
        await manager.change(lambda tx: tx.create(service(container)))
    assert manager.store.service("s1") is None

    await set_level(manager, LEVEL)
    await manager.change(lambda tx: tx.create(service(container)))
    assert manager.store.service("s1").spec.task.container == container


async def test_newer_kind_of_object_is_refused(manager: OneManager) -> None:
    with pytest.raises(FailedPrecondition, match="config cannot be stored"):
        await manager.change(lambda tx: tx.create(Config(id="c1", spec=ConfigSpec(name="c"))))


async def test_newer_field_outside_specs_is_left_out_until_all_managers_support_it(manager: OneManager) -> None:
    task = Task(id="t1", service_id="s1", status=TaskStatus(message="hello", err="kept"))
    await manager.change(lambda tx: (tx.create(service(ContainerSpec(image="a"), error="no room")), tx.create(task)))
    assert manager.store.service("s1").error == ""
    assert manager.store.service("s1").spec.task.container.image == "a"
    assert manager.store.task("t1").status == TaskStatus(err="kept")

    await set_level(manager, LEVEL)
    await manager.change(lambda tx: tx.update(replace(manager.store.service("s1"), error="no room")))
    assert manager.store.service("s1").error == "no room"


async def test_refused_change_does_not_affect_concurrent_changes(manager: OneManager) -> None:
    results = await asyncio.gather(
        manager.change(lambda tx: tx.create(Node(id="a"))),
        manager.change(lambda tx: tx.create(service(ContainerSpec(dir="/srv")))),
        manager.change(lambda tx: tx.create(Node(id="b"))),
        return_exceptions=True,
    )
    assert [type(result) for result in results] == [type(None), FailedPrecondition, type(None)]
    assert manager.store.node("a") is not None
    assert manager.store.node("b") is not None
