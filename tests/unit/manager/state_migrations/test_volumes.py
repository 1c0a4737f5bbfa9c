"""The migrations that keep tasks with volumes where they run."""

from core.model import LocalVolume
from manager.rules import bindings
from manager.state_migrations.volumes import mark_split_volumes
from tests.support.memory.volume_cluster import VolumeCluster, using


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
