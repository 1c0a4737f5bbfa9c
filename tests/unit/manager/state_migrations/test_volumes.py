"""The migrations that keep tasks with volumes where they run."""

from dataclasses import replace

import pytest

from core.model import LocalVolume, NodeState, Placement, UpdateConfig, UpdateOrder
from manager.rules import bindings
from manager.state_migrations.volumes import mark_split_volumes, pin_by_default
from tests.support.memory.volume_cluster import VolumeCluster, mount, using


def places(cluster, service):
    return {task.slot: task.node_id for task in cluster.live(service.id)}


def test_replicas_that_were_scaled_up_to_other_nodes_stay_with_their_data(monkeypatch):
    cluster = VolumeCluster()
    web = cluster.deploy(using())
    with monkeypatch.context() as former_version:
        former_version.setattr(bindings, "_is_split", lambda view, name, volume: True)
        cluster.update(web.id, using(replicas=3))
        cluster.follow()
        for node_id in set("abc") - {cluster.volume().node_id}:
            cluster.report_volumes(node_id, volumes=(LocalVolume("data"),))
    before = {task.id for task in cluster.live(web.id)}
    cluster.write(mark_split_volumes)
    cluster.change_leader()
    cluster.follow()
    assert {task.id for task in cluster.live(web.id)} == before
    assert "pyswarm volume adopt data --node" in cluster.problems(web)
    cluster.force_update(web)
    for _ in range(3):
        cluster.wait(6)
        cluster.follow()
    assert set(places(cluster, web).values()) == set("abc")


def test_replicas_on_the_home_are_not_marked():
    cluster = VolumeCluster()
    cluster.deploy(using(replicas=3))
    cluster.write(mark_split_volumes)
    assert cluster.volume().left is None


def upgrade(cluster, placement):
    """Migrate the state of a cluster that has run with `prefer`, and has this stored placement."""

    def migrate(tx):
        tx.change(tx.cluster, spec=replace(tx.cluster.spec, volume_placement=placement))
        pin_by_default(tx)

    cluster.write(migrate)
    cluster.change_leader()
    cluster.follow()


@pytest.mark.parametrize("order", UpdateOrder)
@pytest.mark.parametrize(("chosen", "placement"), [("", "pin"), ("prefer", "prefer")])
def test_task_waits_for_its_data_unless_somebody_chose_prefer(chosen, placement, order):
    cluster = VolumeCluster("prefer")
    db = cluster.deploy(replace(using(), update=UpdateConfig(order=order)))
    task = cluster.only_task(db)
    upgrade(cluster, chosen)
    assert (cluster.only_task(db).id, cluster.store.cluster.spec.volume_placement) == (task.id, placement)
    cluster.set_state(task.node_id, NodeState.DOWN)
    assert (cluster.only_task(db).id == task.id) == (placement == "pin")


@pytest.mark.parametrize("order", UpdateOrder)
def test_pin_restarts_no_reader_on_another_node(order):
    cluster = VolumeCluster("prefer")
    cluster.deploy(replace(using(placement=Placement(("node.id==a",))), update=UpdateConfig(order=order)))
    reader = cluster.deploy(using(mount(read_only=True), name="reader", placement=Placement(("node.id==b",))))
    task = cluster.only_task(reader)
    upgrade(cluster, "")
    assert (cluster.only_task(reader).id, cluster.volume().node_id) == (task.id, "a")
