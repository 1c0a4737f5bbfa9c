"""Cases in which two features meet."""

import pytest

from core.model import (
    Availability,
    NodeSpec,
    NodeVolumes,
    Placement,
    RestartCondition,
    RestartPolicy,
    ServiceMode,
    TaskState,
    UpdateOrder,
    VolumeAction,
    VolumeJobKind,
)
from core.settings import updates
from core.settings.releases import ACTIVE, State
from core.settings.volumes import MOVE_ON_DRAIN
from tests.support.memory.releases import migration, release_of, server
from tests.support.memory.site import app
from tests.support.memory.site_specs import ONE_AT_A_TIME, reserving, web, with_task
from tests.support.memory.small_cluster import spec
from tests.support.memory.stalling import seconds_while, three_nodes
from tests.support.memory.volume_cluster import VolumeCluster, mount, using

# When a task may stop


@pytest.mark.parametrize("event", ["control", "volume report", "new leader"])
def test_mistyped_constraint_leaves_the_old_tasks_running(event):
    site = three_nodes()
    site.deploy(web("web:1"))
    site.send(with_task(web("web:1"), placement=Placement(constraints=("node.labels.dsik==ssd",))))
    site.run(2)
    if event == "new leader":
        site.change_leader()
    elif event == "volume report":
        for node in list(site.store.nodes()):
            site.change_node(node.id, volumes=NodeVolumes())
    assert seconds_while(site, lambda: not site.of_route()) == 0


def test_mistyped_constraint_with_a_new_image_leaves_the_old_tasks_running():
    site = three_nodes()
    site.deploy(web("web:1"))
    site.send(with_task(web("web:2"), placement=Placement(constraints=("node.labels.dsik==ssd",))))
    site.run(10)
    site.change_leader()
    assert seconds_while(site, lambda: not site.of_route()) == 0


@pytest.mark.parametrize("switches", ["false", "true"], ids=["control", "switch"])
def test_release_needs_room_for_only_one_more_task(switches):
    def stack(version):
        labels = {updates.SWITCH: switches}
        return [reserving(app(name, f"{name}:{version}", labels=labels), 3) for name in ("api", "web")]

    site = three_nodes()  # each has four CPUs, so one node is free
    site.deploy(*stack(1))
    release = site.deploy(*stack(2))
    assert release.state == State.SUCCEEDED, release.cause.message


@pytest.mark.parametrize("switches", ["false", "true"], ids=["control", "switch"])
def test_stop_first_service_gets_its_room_back(switches):
    def stack(version):
        front = web(f"web:{version}", labels={updates.SWITCH: switches})
        worker = server("worker", f"worker:{version}", update=ONE_AT_A_TIME)
        return reserving(front, 2), reserving(worker, 2), reserving(server("db", "db:1"), 4)

    site = three_nodes()  # 10 of 12 CPUs are reserved
    site.deploy(stack(1)[2])
    site.deploy(*stack(1))
    site.send(*stack(2))
    down = 0
    while release_of(site, 3).state in ACTIVE:
        site.run(1)
        down += not site.serving("worker")
    assert down <= 2
    assert release_of(site, 3).state == State.SUCCEEDED


@pytest.mark.parametrize("stalls", [False, True], ids=["control", "stall"])
def test_revert_during_a_short_stall_keeps_the_old_task(stalls):
    site = three_nodes()
    site.deploy(web("slow:30", 1), server("worker", "worker:1"))
    old = site.only("web")
    site.send(web("bad:2", 1), server("worker", "worker:2"))
    site.run(5)
    if stalls:
        site.stall(old.node_id)
    site.report(site.live(site.named("worker").id)[-1].id, TaskState.FAILED, 1)
    site.run(4)
    if stalls:
        site.resume(old.node_id)
    assert seconds_while(site, lambda: site.of_route() == ["bad:2"]) == 0
    assert site.serving("web") == [old.id]


def test_drains_move_a_stop_first_service_one_task_at_a_time():
    site = three_nodes()
    site.deploy(server("worker", "slow:15", 2, update=ONE_AT_A_TIME))
    for task in site.live(site.named("worker").id):
        site.change_node(task.node_id, spec=NodeSpec(availability=Availability.DRAIN))
        site.run(2)
    assert site.serving("worker")


@pytest.mark.parametrize("order", [UpdateOrder.STOP_FIRST, UpdateOrder.START_FIRST], ids=lambda order: order.name)
def test_rebalance_leaves_a_running_migration_alone(order):
    site = three_nodes()
    site.change_node("node-2", spec=NodeSpec(availability=Availability.PAUSE))
    site.create(spec(6, name="others"))
    site.deploy(migration("m:1"), web("web:1", after="migrate"))
    site.send(migration("m:120"), web("web:2", after="migrate"))
    site.run(30)
    site.change_node("node-2", spec=NodeSpec())  # like a new server
    site.rebalance(site.named("migrate").id, 1, order)
    assert seconds_while(site, lambda: len(site.serving("migrate")) > 1) == 0
    assert site.started.count(("migrate", "m:120")) == 1


@pytest.mark.parametrize("cause", ["control", "drain with volumes", "backup that stops"])
def test_running_job_on_a_volume_is_not_stopped_and_repeated(cause):
    cluster = VolumeCluster()
    cluster.add_target()
    data = mount(backup="offsite cron=@yearly", backup_mode="stop")
    cluster.deploy(using(data))
    never = RestartPolicy(RestartCondition.NONE)
    job = cluster.create(using(data, name="import", replicas=None, mode=ServiceMode.REPLICATED_JOB, restart=never))
    (task,) = cluster.tasks(job.id)
    cluster.report(task.id, TaskState.RUNNING)
    if cause == "control":
        cluster.set_availability(task.node_id, Availability.DRAIN)
    elif cause == "drain with volumes":
        cluster.set_availability(task.node_id, Availability.DRAIN, labels={MOVE_ON_DRAIN: "true"})
        cluster.respond(VolumeJobKind.RECEIVE, is_ready=True)
        cluster.respond(VolumeJobKind.PRECOPY)
    else:
        cluster.command(VolumeAction.BACKUP)
        cluster.respond(VolumeJobKind.BACKUP, is_ready=True)
    assert [item.desired_state.name for item in cluster.tasks(job.id)] == ["COMPLETE"]


def test_short_stall_does_not_fail_the_move_of_a_volume():
    cluster = VolumeCluster()
    cluster.deploy(using())
    cluster.command(VolumeAction.MOVE)
    cluster.miss_heartbeats(cluster.volume().transfer.to_node)
    assert cluster.volume().transfer.error == ""


# Whether a release is good


def test_release_that_succeeds_has_its_new_version():
    site = three_nodes()
    site.deploy(web("web:1"), app("api", "api:1"))
    site.send(web("slow:10"), app("api", "api:2"))
    site.run(28)
    taken = {task.node_id for task in site.live(site.named("api").id) if task.is_on_trial}
    new = next(task for task in site.live(site.named("web").id) if task.is_on_trial and task.node_id not in taken)
    site.stall(new.node_id)
    site.run(6)
    starting = [task for task in site.live(site.named("web").id) if task.status.state is TaskState.STARTING]
    site.report(starting[0].id, TaskState.FAILED, 1)
    site.resume(new.node_id)
    state = site.finish(2).state
    assert (state, site.images()["web"], site.images()["api"]) in (
        (State.SUCCEEDED, "slow:10", "api:2"),
        (State.REVERTED, "web:1", "api:1"),
    )
