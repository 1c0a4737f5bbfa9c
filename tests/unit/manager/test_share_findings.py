"""Findings about volumes on file servers."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import TaskState
from core.model.status import NodeReport, ReportCode
from manager.diagnosis import Code, Severity, of_service
from manager.diagnosis.nodes import of_nodes
from manager.diagnosis.shares import CHECK_THE_SERVER
from manager.diagnosis.tasks import assigned
from manager.rules.clients import is_reachable
from tests.support.memory.volume_cluster import VolumeCluster, mount, using

SHARE = mount("uploads", options={"type": "nfs"})


@pytest.fixture
def cluster() -> VolumeCluster:
    return VolumeCluster()


def test_hung_share_concerns_only_the_services_that_mount_it(cluster):
    web = cluster.deploy(using(SHARE, replicas=3, name="web"))
    other = cluster.deploy(using(mount("cache", placement="any"), replicas=3, name="other"))
    report = NodeReport(ReportCode.HUNG_SHARE, "it hangs", ("uploads",))
    for node_id in "ab":
        cluster.change_node(node_id, description=replace(cluster.node(node_id).description, reports=(report,)))

    (found,) = (item for item in of_service(cluster.store, web, cluster.now) if item.is_problem)
    assert (found.code, found.severity, found.remedy) == (Code.VOLUME, Severity.ERROR, CHECK_THE_SERVER)
    assert found.message.startswith("volume uploads does not respond on a, b")
    assert not any(item.is_problem for item in of_service(cluster.store, other, cluster.now))
    assert not list(of_nodes(cluster.store, cluster.now))
    assert all(is_reachable(cluster.store, task) for task in cluster.tasks(other.id))


@pytest.mark.parametrize("state", [TaskState.PREPARING, TaskState.STARTING])
@pytest.mark.parametrize(
    ("volume", "seconds", "is_named"), [(SHARE, 30, True), (SHARE, 5, False), (mount(), 30, False)]
)
def test_slow_start_points_to_the_share(cluster, state, volume, seconds, is_named):
    (task,) = cluster.tasks(cluster.deploy(using(volume)).id)
    task = replace(task, status=replace(task.status, state=state))
    (found,) = assigned(cluster.store, [task], task.meta.updated_at + seconds * SECOND)
    assert ("it may wait for volume uploads" in found.message, bool(found.remedy)) == (is_named, is_named)
