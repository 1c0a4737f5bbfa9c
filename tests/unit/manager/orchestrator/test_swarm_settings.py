"""Settings that have no effect of their own, but that Docker Swarm accepts, do not disturb an update."""

from dataclasses import replace

from core.model import (
    FailureAction,
    Placement,
    RestartCondition,
    RestartPolicy,
    ServiceMode,
    TaskState,
    UpdateConfig,
    UpdateState,
)
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.updating import status


def test_global_service_with_one_replica_per_node_is_updated() -> None:
    cluster = SmallCluster(nodes=3)
    limited = {"mode": ServiceMode.GLOBAL, "placement": Placement(max_replicas=1)}
    service = cluster.create(spec(**limited))
    cluster.run_agents()
    cluster.update(service.id, spec(image="other", **limited))
    cluster.run_agents()
    assert [task.spec.container.image for task in cluster.running(service.id)] == ["other"] * 3


def test_UPD_07_rollback_with_the_failure_action_rollback_is_paused() -> None:
    cluster = SmallCluster(nodes=3)
    never = RestartPolicy(condition=RestartCondition.NONE)
    config = UpdateConfig(failure_action=FailureAction.ROLLBACK)
    service = cluster.create(replace(spec(2, restart=never), rollback=config))
    cluster.run_agents()
    cluster.update(service.id, replace(spec(2, image="other", restart=never), rollback=config))
    cluster.run_agents()
    cluster.roll_back(service.id)
    cluster.run_agents()
    cluster.report(cluster.running(service.id)[0].id, TaskState.FAILED)
    assert status(cluster, service)[0] is UpdateState.ROLLBACK_PAUSED
    assert cluster.service(service.id).spec.task.container.image == "busybox"
