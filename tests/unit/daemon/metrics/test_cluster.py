"""The metrics of services and nodes, from the store of a manager with real controllers."""

from dataclasses import replace

import pytest

from core.errors import FailedPrecondition
from core.model import (
    NodeReport,
    NodeState,
    Placement,
    RestartCondition,
    RestartPolicy,
    ServiceMode,
    TaskState,
    UpdateState,
    UpdateStatus,
)
from core.settings.labels import STACK
from manager.diagnosis.counts import count_tasks
from manager.releases.stopping import stop_services
from pyswarm.daemon.metrics.cluster import LeaderCollector, total_metrics
from pyswarm.daemon.task_lookup import running_tasks
from tests.support.memory.small_cluster import spec
from tests.support.memory.volume_cluster import VolumeCluster, using


def samples(cluster: VolumeCluster) -> list:
    store = cluster.store
    collector = LeaderCollector(store, [(service, count_tasks(store, service)) for service in store.services()])
    return [sample for metric in (*collector.collect(), *total_metrics(store)) for sample in metric.samples]


def of_service(cluster: VolumeCluster) -> dict[str, float]:
    """Return the values of the only service that are not 0, by the last word of their names."""
    own = (sample for sample in samples(cluster) if sample.name.startswith("swarm_service_"))
    return {sample.name.rpartition("_")[2]: sample.value for sample in own if sample.value}


def by_label(cluster: VolumeCluster, name: str, label: str) -> dict[str, float]:
    return {sample.labels[label]: sample.value for sample in samples(cluster) if sample.name == name}


def test_task_on_a_node_that_is_down_does_not_count_as_running():
    cluster = VolumeCluster()
    db = cluster.deploy(replace(using(), labels={STACK: "blog"}))
    assert of_service(cluster) == {"desired": 1, "running": 1}
    assert by_label(cluster, "swarm_service_replicas_running", "stack") == {"blog": 1}
    home = cluster.only_task(db).node_id
    cluster.set_state(home, NodeState.DOWN)
    assert of_service(cluster) == {"desired": 1}
    assert by_label(cluster, "swarm_manager_tasks_total", "state") == {"unknown": 1}
    assert by_label(cluster, "swarm_node_up", "node_name") == {name: name != home for name in "abc"}
    with pytest.raises(FailedPrecondition, match="db has no running task"):
        running_tasks(cluster.store, "db")


def test_impaired_node_has_its_reason():
    cluster = VolumeCluster()
    cluster.change_node("a", description=replace(cluster.node("a").description, reports=(NodeReport("hung-disk"),)))
    assert by_label(cluster, "swarm_node_impaired", "reason") == {"hung-disk": 1}


def test_pressure_names_what_a_node_lacks():
    cluster = VolumeCluster()
    cluster.change_node("a", description=replace(cluster.node("a").description, shortages=("disk", "memory")))
    assert by_label(cluster, "swarm_node_pressure", "resource") == {"disk": 1, "memory": 1}


def test_clones_are_counted_for_their_node():
    cluster = VolumeCluster()
    cluster.change_node("a", clones=("192.0.2.2", "192.0.2.3"))
    assert by_label(cluster, "swarm_node_clones", "node_name") == {"a": 2}


def test_replaced_task_of_a_node_that_is_down_is_not_counted_beside_its_successor():
    cluster = VolumeCluster()
    cluster.deploy(spec(3))
    cluster.set_state("a", NodeState.DOWN)
    cluster.follow()
    assert of_service(cluster) == {"desired": 3, "running": 3}
    assert by_label(cluster, "swarm_manager_tasks_total", "state") == {"running": 3, "unknown": 1}


def test_global_service_wants_a_task_on_each_node_that_is_up():
    cluster = VolumeCluster()
    cluster.deploy(replace(spec(), mode=ServiceMode.GLOBAL, replicas=None))
    assert by_label(cluster, "swarm_service_replicas_desired", "mode") == {"global": 3}
    cluster.set_state("a", NodeState.DOWN)
    assert of_service(cluster) == {"desired": 2, "running": 2}


def test_tasks_without_a_suitable_node_are_pending():
    cluster = VolumeCluster()
    cluster.deploy(spec(2, placement=Placement(constraints=("node.labels.disk==fast",))))
    assert of_service(cluster) == {"desired": 2, "pending": 2}


@pytest.mark.parametrize(
    "wanted",
    [
        replace(spec(), mode=ServiceMode.REPLICATED_JOB, replicas=None, max_concurrent=3, total_completions=3),
        replace(spec(), mode=ServiceMode.GLOBAL_JOB, replicas=None),
        spec(3, restart=RestartPolicy(RestartCondition.ON_FAILURE)),
    ],
    ids=["replicated-job", "global-job", "service-without-restarts"],
)
def test_completed_tasks_are_not_missing(wanted):
    cluster = VolumeCluster()
    service = cluster.create(wanted)
    cluster.report_all_running(service.id)
    first, *others = cluster.tasks(service.id)
    cluster.report(first.id, TaskState.COMPLETE)
    assert of_service(cluster) == {"desired": 2, "running": 2, "completed": 1}
    for task in others:
        cluster.report(task.id, TaskState.COMPLETE)
    assert of_service(cluster) == {"completed": 3}


@pytest.mark.parametrize(
    ("end", "condition"), [(TaskState.FAILED, RestartCondition.NONE), (TaskState.COMPLETE, RestartCondition.ANY)]
)
def test_task_that_has_failed_or_awaits_its_restart_is_missing(end, condition):
    cluster = VolumeCluster()
    service = cluster.deploy(spec(1, restart=RestartPolicy(condition)))
    cluster.report(cluster.only_task(service).id, end)
    assert of_service(cluster) == {"desired": 1}


def test_paused_update_is_exported():
    cluster = VolumeCluster()
    service = cluster.deploy(spec(0))
    cluster.write(lambda tx: tx.update(replace(tx.service(service.id), update_status=UpdateStatus(UpdateState.PAUSED))))
    assert of_service(cluster) == {"paused": 1}


def test_stopped_service_desires_no_task():
    cluster = VolumeCluster()
    cluster.deploy(replace(using(), labels={STACK: "shop"}))
    cluster.write(lambda tx: stop_services(tx, "shop", (), "ann", cluster.now))
    cluster.settle()
    cluster.follow()
    assert of_service(cluster) == {"stopped": 1}
