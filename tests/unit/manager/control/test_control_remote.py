"""Forwarding of control calls from a follower to its leader, over real gRPC with mutual TLS."""

from dataclasses import replace

import pytest

from core.errors import FailedPrecondition, InvalidArgument, NotFound, OutOfSequence
from core.model import (
    ContainerSpec,
    FileTarget,
    LogLine,
    LogOptions,
    ManagerStatus,
    Placement,
    Reachability,
    Rebalance,
    Role,
    Secret,
    SecretReference,
    SecretSpec,
    Service,
    ServiceSpec,
    Task,
    TaskSpec,
    TaskState,
    UpdateOrder,
    UpdateState,
)
from manager.control import TaskCounts
from manager.transactions.cluster import Rotations
from raft import Leadership
from tests.support.memory.control_world import ControlWorld, make_spec
from tests.unit.manager.control.routed_cluster import Cluster


async def test_changes_are_made_on_the_leader(cluster: Cluster, world: ControlWorld):
    control = cluster.control
    service = await control.create_service(make_spec("web", labels={"a": "b"}), b"1", by="root on m1")
    assert service.changed_by == "root on m1"
    assert service == world.store.service_by_name("web")
    service = await control.rebalance_service("web", 2, UpdateOrder.START_FIRST)
    assert service.rebalance == Rebalance(2, UpdateOrder.START_FIRST, world.clock.now(), world.clock.now())
    changed = await control.update_service(service.id, service.meta.version, make_spec("web"), by="eve on m2")
    assert (changed.previous_spec, changed.changed_by) == (service.spec, "eve on m2")
    back = await control.rollback_service(service.id, changed.meta.version, by="root on m3")
    assert back.changed_by == "root on m3"
    assert back.update_status is not None
    assert (back.spec, back.update_status.state) == (service.spec, UpdateState.ROLLBACK_STARTED)
    await control.remove_service("web")
    assert world.store.service_by_name("web") is None


async def test_unknown_update_order_is_refused(cluster: Cluster, world: ControlWorld):
    await world.create("web")
    with pytest.raises(InvalidArgument, match="malformed UpdateOrder"):
        await cluster.control.rebalance_service("web", 1, 99)  # type: ignore[arg-type]


async def test_follower_answers_reads_from_its_own_store(cluster: Cluster):
    local = cluster.local
    local.consensus.leadership = Leadership(is_leader=True)  # only a leader can write to its store
    await local.create_cluster()
    service = await local.create("web")
    await local.add_task("t1", service)
    await local.add_task("t2", service, slot=2)
    control = cluster.control
    assert await control.get_cluster() == await local.control.get_cluster()
    assert await control.get_service("web") == service
    assert await control.list_services({"name": ["web"]}) == [(service, TaskCounts(2, 1))]
    assert await control.list_tasks({"service": ["web"], "desired-state": ["running"]}) == list(local.store.tasks())
    local.barriers = 0
    assert await control.get_object(Task, "t2") == local.store.task("t2")
    assert local.barriers == 1
    worker = await local.add_node("w")
    assert await control.list_nodes({}) == [worker] == [await control.get_node("host-w")]
    assert list(cluster.leaders[0].world.store.services()) == []


async def test_status_of_managers_comes_from_the_leader(cluster: Cluster, world: ControlWorld):
    local = cluster.local
    local.consensus.leadership = Leadership(is_leader=True)  # only a leader can write to its store
    for each in (local, world):
        await each.add_node("m", Role.MANAGER)
    await local.add_node("w")
    world.unreachable("m")
    shown = {node.id: node.manager for node in await cluster.control.list_nodes({})}
    assert shown == {"m": ManagerStatus("m:2377", True, Reachability.UNREACHABLE), "w": None}
    assert (await cluster.control.get_node("m")).manager == shown["m"]


async def test_node_and_cluster_calls_are_forwarded(cluster: Cluster, world: ControlWorld):
    control = cluster.control
    await world.add_node("m", Role.MANAGER)
    node = await world.add_node("w")
    updated = await control.update_node("w", node.meta.version, node.spec)
    assert updated == await world.control.get_node("host-w")
    with pytest.raises(FailedPrecondition, match="is not down"):
        await control.remove_node("w", force=False)
    await control.remove_node("w", force=True)
    settings = await world.control.get_cluster()
    rotated = await control.update_cluster(settings.meta.version, settings.spec, Rotations(worker_token=True))
    assert rotated.root_ca.worker_token != settings.root_ca.worker_token


async def test_explanations_are_forwarded(cluster: Cluster, world: ControlWorld):
    control = cluster.control
    await world.add_node("m", Role.MANAGER)
    constrained = TaskSpec(ContainerSpec("nginx"), placement=Placement(("node.labels.a==b",)))
    service = await world.create("web", task=constrained)
    await world.add_task("t1", service, state=TaskState.PENDING)
    explained = await control.explain_service("web")
    assert explained == await world.control.explain_service("web")
    assert explained.waiting == 1
    assert explained.nodes[0].objections
    assert await control.explain_task("t1") == await world.control.explain_task("t1")
    planned = await control.dry_run_service(make_spec("other"))
    assert [node.planned for node in planned.nodes] == [1]
    with pytest.raises(NotFound):
        await control.explain_service("nothing")


async def test_errors_of_the_leader_keep_their_type_and_message(cluster: Cluster):
    control = cluster.control
    service = await control.create_service(make_spec(), b"1")
    await control.update_service(service.id, service.meta.version, make_spec(replicas=2))
    with pytest.raises(OutOfSequence, match=r"^update out of sequence$"):
        await control.update_service(service.id, service.meta.version, make_spec())
    with pytest.raises(NotFound, match="service gone not found"):
        await control.remove_service("gone")
    with pytest.raises(InvalidArgument, match="valid as a DNS name"):
        await control.create_service(make_spec("we b"), b"2")


async def test_logs_are_streamed_from_the_leader(cluster: Cluster, world: ControlWorld):
    service = await cluster.control.create_service(make_spec(), b"1")
    world.lines = [LogLine(service.id, "n", "t", 7, True, b"oops\n"), LogLine(data=b"\xff\x00")]
    options = LogOptions(stderr=False, follow=True, since=5, tail=-1)
    assert [line async for batch in cluster.control.logs(["web"], [], options) for line in batch] == world.lines
    assert world.log_calls == [([service.id], [], options)]
    with pytest.raises(NotFound, match="task gone not found"):
        async for _ in cluster.control.logs([], ["gone"], options):
            pass


async def test_log_lines_are_sent_in_blocks(cluster: Cluster, world: ControlWorld):
    await cluster.control.create_service(make_spec(), b"1")
    world.lines = [LogLine("s", "n", "t", number, number == 2, b"%d\n" % number, "a=b") for number in range(3)]
    assert [list(block) async for block in cluster.control.logs(["web"], [], LogOptions())] == [world.lines]


async def test_leader_refuses_a_malformed_spec(cluster: Cluster):
    with pytest.raises(InvalidArgument, match="malformed ServiceSpec"):
        await cluster.control.create_service(replace(make_spec(), mode=7), b"1")


async def test_long_error_message_is_shortened(cluster: Cluster, world: ControlWorld):
    secret_id = await world.control.create_object(Secret(spec=SecretSpec("s", data=b"x")), b"1")
    container = ContainerSpec("busybox", secrets=(SecretReference(secret_id, "s", FileTarget("s")),))
    spec = ServiceSpec(task=TaskSpec(container=container))
    names = [f"service-{number}-ü" for number in range(700)]
    await world.change(lambda tx: [tx.create(Service(id=name, spec=replace(spec, name=name))) for name in names])
    with pytest.raises(InvalidArgument, match=r"in use by the following services: service-\d+-ü, .*ü and 5\d\d more$"):
        await cluster.control.remove_object(Secret, "s")
