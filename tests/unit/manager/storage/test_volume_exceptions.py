"""Where bound volumes change the statements of docs/internals/swarm-behaviour.md."""

from dataclasses import replace

import pytest

from core.model import (
    Availability,
    NodeState,
    RestartCondition,
    RestartPolicy,
    TaskState,
    UpdateConfig,
    UpdateState,
    VolumeAction,
)
from manager.rules.update_order import ORDERED
from tests.support.memory.updating import status
from tests.support.memory.volume_cluster import VolumeCluster, mount, using

PER_SLOT = mount("data-{{.Task.Slot}}")


@pytest.fixture
def cluster():
    return VolumeCluster()


def running_slots(cluster, service):
    return sorted(task.slot for task in cluster.live(service.id) if task.status.state is TaskState.RUNNING)


def test_REP_03_slot_volumes_scale_down_from_the_top_even_if_a_low_slot_has_ended(cluster):
    never = RestartPolicy(RestartCondition.NONE)
    db = cluster.deploy(using(PER_SLOT, replicas=3, restart=never))
    cluster.report(cluster.live(db.id)[0].id, TaskState.FAILED)
    cluster.update(db.id, using(PER_SLOT, replicas=2, restart=never, force_update=1))
    cluster.follow()
    assert running_slots(cluster, db) == [1, 2]


def test_REP_07_RST_08_task_is_replaced_at_once_only_if_it_may_leave_its_data(cluster):
    pinned = cluster.deploy(using())
    loose = cluster.deploy(using(mount("cache", placement="prefer"), name="proxy"))
    task, other = cluster.only_task(pinned), cluster.only_task(loose)
    for node_id in (task.node_id, other.node_id):
        cluster.set_state(node_id, NodeState.DOWN)
    cluster.follow()
    assert cluster.only_task(pinned) == task
    assert cluster.only_task(loose).node_id not in ("", task.node_id, other.node_id)


def test_UPD_01_update_stops_no_task_to_make_room_for_one_that_waits_for_its_data(cluster):
    db = cluster.deploy(replace(using(PER_SLOT, replicas=3), update=UpdateConfig(parallelism=1)))
    cluster.set_availability(cluster.volume("data-1").node_id, Availability.DRAIN)
    cluster.follow()
    cluster.force_update(db)
    assert (running_slots(cluster, db), status(cluster, db)[0]) == ([2, 3], UpdateState.UPDATING)


def test_ORD_05_update_stops_no_other_slot_while_the_home_of_one_is_down(cluster):
    db = cluster.deploy(replace(using(PER_SLOT, replicas=3), labels={ORDERED: "true"}))
    home = cluster.volume("data-1").node_id
    cluster.set_state(home, NodeState.DOWN)
    cluster.force_update(db)
    assert running_slots(cluster, db) == [2, 3]
    cluster.set_state(home, NodeState.READY)
    cluster.follow()
    cluster.wait(10)
    assert status(cluster, db)[0] is UpdateState.COMPLETED


def test_ORD_01_added_slot_waits_while_the_home_of_the_slot_before_it_is_down(cluster):
    db = cluster.deploy(replace(using(PER_SLOT), labels={ORDERED: "true"}))
    home = cluster.volume("data-1").node_id
    cluster.set_state(home, NodeState.DOWN)
    cluster.update(db.id, replace(cluster.service(db.id).spec, replicas=2))
    assert cluster.live(db.id)[-1].status.err == "waits for slot 1 to be healthy"
    cluster.set_state(home, NodeState.READY)
    assert cluster.live(db.id)[-1].node_id


def test_SCH_03_move_fails_if_its_target_is_paused(cluster):
    db = cluster.deploy(using(mount(placement="prefer")))
    task, target = cluster.only_task(db), cluster.other_node()
    cluster.command(VolumeAction.MOVE, node=target)
    cluster.set_availability(target, Availability.PAUSE)
    assert cluster.volume().transfer.error == f"{target} is paused, so the volume's tasks could not start there"
    assert cluster.only_task(db) == task
