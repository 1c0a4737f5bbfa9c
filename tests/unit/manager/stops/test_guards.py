"""What the stop of a task waits for, with all controllers."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import (
    Availability,
    NetworkReference,
    NetworkSpec,
    NodeSpec,
    Placement,
    Resources,
    ServiceMode,
    Subnet,
    TaskState,
    VolumeAction,
    VolumeJobKind,
)
from core.settings.labels import STACK
from core.settings.releases import State
from core.settings.sidecars import SIDECAR_OF
from core.settings.stops import StopReason
from manager.stops.gate import why_must_stay
from manager.stops.guards import Awaited
from manager.transactions.networks import create_network
from tests.support.memory.quorums import Members, database
from tests.support.memory.releases import migration, request_for, server, submit
from tests.support.memory.site_specs import ONE_AT_A_TIME, reserving, web, with_task
from tests.support.memory.stalling import seconds_while, three_nodes
from tests.support.memory.volume_cluster import VolumeCluster, mount, using

DRAINED = NodeSpec(availability=Availability.DRAIN)


def worker(image: str, replicas: int | None = 1, **fields):
    return server("worker", image, replicas, update=ONE_AT_A_TIME, **fields)


def only_on(spec, constraint: str):
    return with_task(spec, placement=Placement(constraints=(constraint,)))


def with_zone_on_first_node():
    site = three_nodes()
    site.change_node("node-0", spec=NodeSpec(labels={"zone": "a"}))
    return site


def report_unhealthy(site, task_id: str) -> None:
    task = site.task(task_id)
    site.keeps_running.add(task_id)
    site.report_status(task.node_id, task_id, replace(task.status, state=TaskState.RUNNING, err="unhealthy"))


@pytest.mark.parametrize(
    "mistake",
    [worker("missing:2"), reserving(worker("worker:2"), 40), only_on(worker("worker:2"), "node.labels.dsik==ssd")],
    ids=["tag", "reservation", "constraint"],
)
def test_stop_first_task_stays_if_its_successor_cannot_be_prepared(mistake):
    site = three_nodes()
    site.deploy(worker("worker:1"))
    old = site.serving("worker")
    assert site.deploy(mistake, timeout=60 * SECOND).state == State.REVERTED
    assert site.wanted("worker") == old


def test_pull_is_no_part_of_the_outage_and_the_task_keeps_its_node():
    site = three_nodes()
    site.deploy(worker("worker:1"))
    old = site.only("worker")
    site.send(worker("large:15"))
    site.run(10)
    assert "waits: its successor is being prepared" in site.named("worker").update_status.message
    assert site.serving("worker") == [old.id]
    assert seconds_while(site, lambda: len(site.serving("worker")) != 1) <= 2
    assert (site.only("worker").node_id, site.task(old.id).stop_reason) == (old.node_id, StopReason.UPDATE)


def test_policy_swarm_stops_the_old_task_at_once():
    site = three_nodes()
    site.deploy(worker("worker:1"), is_safe=False)
    old = site.only("worker")
    site.send(worker("large:15"), is_safe=False)
    assert old.id not in site.wanted("worker")


def test_stop_waits_for_the_image_of_a_sidecar():
    site = three_nodes()
    main = replace(worker("worker:1"), name="shop_worker")
    labels = {SIDECAR_OF: "worker"}
    site.deploy(main, server("proxy", "proxy:1", update=None, labels=labels))
    old = site.serving("shop_worker")
    site.send(main, server("proxy", "large:15", update=None, labels=labels))
    site.run(10)
    assert site.serving("shop_worker") == old
    assert site.finish(2).state == State.SUCCEEDED
    assert site.serving("shop_worker") != old


def test_waiting_task_of_another_service_does_not_get_the_room_of_a_slot():
    site = three_nodes()
    site.deploy(reserving(worker("worker:1", 3), 4))
    other = site.create(replace(reserving(worker("other:1"), 4), name="other", labels={}))
    site.send(reserving(worker("large:3", 3), 4))
    site.change_leader()
    assert site.finish(2).state == State.SUCCEEDED
    assert not site.running(other.id)


def test_task_and_its_prepared_successor_reserve_their_room_once():
    site = three_nodes()
    site.deploy(reserving(worker("worker:1"), 2))
    here = f"node.id=={site.only('worker').node_id}"
    site.send(reserving(worker("large:99"), 2))
    other = site.create(replace(only_on(reserving(worker("other:1", 2), 2), here), name="other", labels={}))
    site.run(2)
    assert len(site.running(other.id)) == 1


def test_last_replica_stays_while_a_crashed_one_restarts():
    site = three_nodes()
    site.deploy(worker("worker:1", 2))
    second = site.serving("worker")[1]
    site.send(worker("slow:9", 2))
    site.report(second, TaskState.FAILED, 1)
    assert seconds_while(site, lambda: not site.serving("worker")) == 0


def test_mistyped_constraint_leaves_a_global_service_running():
    site = three_nodes()
    agent = worker("worker:1", None, mode=ServiceMode.GLOBAL)
    site.deploy(agent)
    old = site.serving("worker")
    assert site.deploy(only_on(agent, "node.labels.dsik==ssd"), timeout=60 * SECOND).state == State.REVERTED
    assert site.wanted("worker") == old
    narrowed = only_on(worker("worker:2", None, mode=ServiceMode.GLOBAL), "node.id==node-1")
    assert site.deploy(narrowed).state == State.SUCCEEDED
    assert site.only("worker").node_id == "node-1"


def test_task_stays_on_an_unsuitable_node_until_another_one_can_take_it():
    site = with_zone_on_first_node()
    site.deploy(only_on(worker("worker:1"), "node.labels.zone==a"))
    old = site.only("worker")
    site.change_node("node-0", spec=NodeSpec())
    site.run(30)
    assert site.serving("worker") == [old.id]
    site.change_node("node-1", spec=NodeSpec(labels={"zone": "a"}))
    site.run(4)
    assert (site.only("worker").node_id, site.task(old.id).stop_reason) == ("node-1", StopReason.CONSTRAINT)


@pytest.mark.parametrize("change", ["label", "resources"])
def test_migration_finishes_on_a_node_that_has_become_unsuitable(change: str):
    site = with_zone_on_first_node()
    site.send(only_on(reserving(migration("m:10"), 2), "node.labels.zone==a"), web("web:1", after="migrate"))
    site.run(3)
    if change == "label":
        site.change_node("node-0", spec=NodeSpec())
    else:
        site.change_node("node-0", description=replace(site.node("node-0").description, resources=Resources(10**9)))
    site.run(10)
    assert [task.status.state for task in site.tasks(site.named("migrate").id)] == [TaskState.COMPLETE]


def test_drained_task_stays_while_its_replacement_is_unhealthy():
    site = three_nodes()
    site.deploy(web("web:1", 1))
    old = site.only("web")
    site.change_node(old.node_id, spec=DRAINED)
    report_unhealthy(site, site.wanted("web")[-1])
    site.run(3)
    assert old.id in site.wanted("web")


def test_drains_take_no_more_replicas_than_the_parallelism():
    site = three_nodes()
    site.deploy(worker("slow:5", 3))
    for node_id in ("node-0", "node-1"):
        site.change_node(node_id, spec=DRAINED)
    for _ in range(25):
        site.run(1)
        assert len(site.serving("worker")) >= 2
    assert {site.task(task_id).node_id for task_id in site.wanted("worker")} == {"node-2"}


def test_scaling_down_takes_a_failed_task_before_one_of_the_fullest_node():
    site = three_nodes()
    site.deploy(worker("worker:1", 4))
    alone = next(tasks[0] for node in site.store.nodes() if len(tasks := list(site.store.tasks_of_node(node.id))) == 1)
    others = [task_id for task_id in site.serving("worker") if task_id != alone.id]
    report_unhealthy(site, alone.id)
    site.update(alone.service_id, worker("worker:1", 3))
    assert site.wanted("worker") == others


@pytest.mark.parametrize("node_id", ["node-0", "node-1", "node-2"])
@pytest.mark.parametrize("seconds", [0, 60])
def test_scaling_down_takes_the_task_of_a_down_node_first(node_id, seconds):
    site = three_nodes()
    site.deploy(web("web:1", 3))
    site.stall(node_id)
    site.wait(seconds)
    others = [task_id for task_id in site.serving("web") if site.task(task_id).node_id != node_id]
    service = site.named("web")
    site.update(service.id, replace(service.spec, replicas=2))
    assert site.wanted("web") == others


def test_switch_keeps_the_old_tasks_while_a_new_one_is_silent():
    site = three_nodes()
    site.deploy(web("slow:1"))
    old = site.serving("web")
    site.send(web("slow:15"))
    site.run(33)
    old_nodes = {site.task(task_id).node_id for task_id in old}
    site.stall(next(node.id for node in site.store.nodes() if node.id not in old_nodes))
    site.run(8)
    assert set(old) <= set(site.wanted("web"))


@pytest.mark.parametrize("action", [VolumeAction.BACKUP, VolumeAction.MOVE], ids=lambda action: action.name)
def test_copy_of_a_volume_goes_on_after_the_job(action: VolumeAction):
    cluster = VolumeCluster()
    cluster.add_target()
    data = mount(backup="offsite cron=@yearly", backup_mode="stop")
    cluster.deploy(using(data))
    (database,) = cluster.store.tasks()
    job = cluster.create(using(data, name="import", replicas=None, mode=ServiceMode.REPLICATED_JOB))
    (run,) = cluster.tasks(job.id)
    cluster.report(run.id, TaskState.RUNNING)
    cluster.command(action)
    if action is VolumeAction.MOVE:
        cluster.respond(VolumeJobKind.RECEIVE, is_ready=True)
        cluster.respond(VolumeJobKind.PRECOPY)
    else:
        cluster.respond(VolumeJobKind.BACKUP, is_ready=True)
    cluster.wait(600)
    assert not cluster.task(database.id).stop_reason
    cluster.report(run.id, TaskState.COMPLETE)
    expected = StopReason.VOLUME_MOVE if action is VolumeAction.MOVE else StopReason.BACKUP
    assert cluster.task(database.id).stop_reason == expected


def test_backup_waits_for_a_migration_for_the_update_and_for_a_paused_node():
    def awaited():
        wait = why_must_stay(site.store, site.task(site.serving("worker")[0]), StopReason.BACKUP)
        return wait and wait.awaited

    site = three_nodes()
    site.deploy(migration("m:1"), worker("worker:1", after="migrate"))
    site.send(migration("m:5"), worker("large:9", after="migrate"))
    site.run(3)
    assert awaited() is Awaited.JOB
    site.run(7)
    assert awaited() is Awaited.RELEASE
    site.run(15)
    assert (site.running_images("worker"), awaited()) == (["large:9"], Awaited.RELEASE)
    site.finish(2)
    assert awaited() is None
    site.change_node(site.only("worker").node_id, spec=NodeSpec(availability=Availability.PAUSE))
    assert awaited() is Awaited.NODE


def test_target_of_a_move_keeps_room_for_the_stopped_task():
    cluster = VolumeCluster()
    cluster.deploy(reserving(using(), 4))
    (old,) = cluster.store.tasks()
    cluster.command(VolumeAction.MOVE)
    target = cluster.volume().transfer.to_node
    cluster.respond(VolumeJobKind.RECEIVE, is_ready=True)
    cluster.respond(VolumeJobKind.PRECOPY)
    cluster.report(old.id, TaskState.SHUTDOWN)
    cluster.create(only_on(reserving(worker("worker:1"), 4), f"node.id=={target}"))
    cluster.respond(VolumeJobKind.FINAL_COPY)
    assert [task.node_id for task in cluster.live(old.service_id)] == [target]


def test_quorum_is_checked_again_when_the_successors_are_prepared():
    spec = database()
    spec = replace(spec, labels={**spec.labels, STACK: "shop"})
    cluster = Members(spec)
    old = cluster.live(cluster.db.id)
    submit(cluster, request_for(with_task(spec, container=replace(spec.task.container, image="db:2"))))
    cluster.wait(1)
    for task in cluster.live(cluster.db.id):
        if task.replaces:
            cluster.report(task.id, TaskState.READY)
    assert sum(bool(cluster.task(task.id).stop_reason) for task in old) == 1
    cluster.follow()
    assert [task.spec.container.image for task in cluster.running(cluster.db.id)] == ["db:2"] * 3


def fixed(image: str):
    return with_task(worker(image), networks=(NetworkReference("fixed", address="10.9.0.50"),))


def with_fixed_address():
    site = three_nodes()
    site.write(lambda tx: create_network(tx, "fixed", NetworkSpec(name="fixed", subnets=(Subnet("10.9.0.0/24"),))))
    site.deploy(fixed("worker:1"))
    return site


@pytest.mark.parametrize("mistake", [fixed("missing:2"), reserving(fixed("worker:2"), 40)], ids=["tag", "reservation"])
def test_task_with_a_fixed_address_stays_if_its_successor_cannot_be_prepared(mistake):
    site = with_fixed_address()
    old = site.serving("worker")
    assert site.deploy(mistake, timeout=60 * SECOND).state == State.REVERTED
    assert site.serving("worker") == old


def test_task_with_a_fixed_address_serves_during_the_pull_and_passes_on_its_address_and_node():
    site = with_fixed_address()
    old = site.only("worker")
    site.send(fixed("large:15"))
    site.run(10)
    assert site.serving("worker") == [old.id]
    site.run(60)
    (new,) = map(site.task, site.serving("worker"))
    assert (new.spec.container.image, new.node_id, new.addresses) == ("large:15", old.node_id, old.addresses)


def test_drain_moves_a_fixed_address():
    site = with_fixed_address()
    old = site.only("worker")
    site.change_node(old.node_id, spec=DRAINED)
    site.run(30)
    (new,) = map(site.task, site.serving("worker"))
    assert new.node_id != old.node_id
    assert new.addresses == old.addresses


def test_finding_names_a_mistyped_constraint_although_the_nodes_are_full():
    site = three_nodes()
    site.deploy(reserving(web("web:1", 3), 4))
    site.send(only_on(reserving(web("web:2", 3), 4), "node.platform.os==linxu"))
    site.run(10)
    assert "3 of 3 tasks of web wait" in site.findings("web")
    assert "no node meets node.platform.os==linxu" in site.findings("web")
