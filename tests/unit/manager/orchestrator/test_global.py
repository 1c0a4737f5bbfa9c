"""Global services: one task on every suitable node.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

from collections import Counter
from dataclasses import replace

import pytest

from core.model import (
    Availability,
    Node,
    NodeSpec,
    NodeState,
    Placement,
    RestartCondition,
    RestartPolicy,
    ServiceMode,
    Task,
    TaskState,
    UpdateConfig,
    UpdateState,
)
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.stage import make_node

GLOBAL = ServiceMode.GLOBAL


@pytest.fixture
def cluster() -> SmallCluster:
    return SmallCluster(nodes=3)


def where(cluster: SmallCluster, service_id: str) -> Counter[str]:
    return Counter(task.node_id for task in cluster.live(service_id))


def set_availability(cluster: SmallCluster, node_id: str, availability: Availability) -> None:
    node = cluster.node(node_id)
    cluster.put_node(replace(node, spec=replace(node.spec, availability=availability)))
    cluster.settle()


def test_GLB_01_every_suitable_node_has_one_task(cluster: SmallCluster) -> None:
    set_availability(cluster, "node-1", Availability.DRAIN)
    service = cluster.create(spec(mode=GLOBAL))
    cluster.run_agents()
    assert where(cluster, service.id) == {"node-0": 1, "node-2": 1}


def test_GLB_01_new_node_gets_a_task_of_every_global_service(cluster: SmallCluster) -> None:
    services = [cluster.create(spec(mode=GLOBAL, name=name)) for name in ("a", "b")]
    cluster.put_node(make_node("node-9"))
    cluster.settle()
    cluster.run_agents()
    for service in services:
        assert where(cluster, service.id)["node-9"] == 1


def test_GLB_01_only_nodes_that_satisfy_the_constraints_have_a_task(cluster: SmallCluster) -> None:
    cluster.put_node(make_node("ssd", spec=NodeSpec(labels={"disk": "ssd"})))
    service = cluster.create(spec(mode=GLOBAL, placement=Placement(("node.labels.disk==ssd",))))
    cluster.run_agents()
    assert where(cluster, service.id) == {"ssd": 1}
    node = cluster.node("node-0")
    cluster.put_node(replace(node, spec=replace(node.spec, labels={"disk": "ssd"})))
    cluster.settle()
    assert where(cluster, service.id) == {"ssd": 1, "node-0": 1}
    cluster.put_node(replace(cluster.node("ssd"), spec=NodeSpec()))
    cluster.settle()
    assert where(cluster, service.id) == {"node-0": 1}


@pytest.mark.parametrize("how", ["drain", "down"])
def test_GLB_02_node_has_no_task_while_it_is_down_or_drained(cluster: SmallCluster, how: str) -> None:
    service = cluster.create(spec(mode=GLOBAL))
    cluster.run_agents()
    if how == "drain":
        set_availability(cluster, "node-1", Availability.DRAIN)
    else:
        cluster.set_state("node-1", NodeState.DOWN)
    assert where(cluster, service.id) == {"node-0": 1, "node-2": 1}
    cluster.update(service.id, spec(mode=GLOBAL, image="other"))
    assert where(cluster, service.id)["node-1"] == 0
    set_availability(cluster, "node-1", Availability.ACTIVE)
    cluster.set_state("node-1", NodeState.READY)
    cluster.run_agents()
    cluster.wait(10)
    cluster.run_agents()
    assert where(cluster, service.id) == {"node-0": 1, "node-1": 1, "node-2": 1}
    assert {task.spec.container.image for task in cluster.live(service.id)} == {"other"}


def test_GLB_02_new_task_waits_until_the_old_one_has_stopped(cluster: SmallCluster) -> None:
    service = cluster.create(spec(mode=GLOBAL))
    cluster.run_agents()
    cluster.set_state("node-1", NodeState.DOWN)
    cluster.set_state("node-1", NodeState.READY)
    (new,) = cluster.store.tasks_of_slot(service.id, "node-1")[1:]
    assert new.desired_state is TaskState.READY
    cluster.run_agents()
    assert [task.node_id for task in cluster.running(service.id)].count("node-1") == 1


def test_GLB_02_paused_node_keeps_its_task_but_gets_no_new_one(cluster: SmallCluster) -> None:
    service = cluster.create(spec(mode=GLOBAL, restart=RestartPolicy(delay=0)))
    cluster.run_agents()
    set_availability(cluster, "node-1", Availability.PAUSE)
    assert where(cluster, service.id)["node-1"] == 1
    (task,) = cluster.store.tasks_of_slot(service.id, "node-1")
    cluster.report(task.id, TaskState.FAILED)
    cluster.wait(60)
    assert where(cluster, service.id)["node-1"] == 0
    set_availability(cluster, "node-1", Availability.ACTIVE)
    assert where(cluster, service.id)["node-1"] == 1


def test_update_of_a_task_waits_while_its_node_is_paused(cluster: SmallCluster) -> None:
    service = cluster.create(spec(mode=GLOBAL))
    cluster.run_agents()
    set_availability(cluster, "node-1", Availability.PAUSE)
    cluster.update(service.id, spec(mode=GLOBAL, image="other"))
    for _ in range(5):
        cluster.run_agents()
    images = {task.node_id: task.spec.container.image for task in cluster.live(service.id)}
    assert images == {"node-0": "other", "node-1": "busybox", "node-2": "other"}
    set_availability(cluster, "node-1", Availability.ACTIVE)
    cluster.run_agents()
    assert {task.spec.container.image for task in cluster.live(service.id)} == {"other"}


def test_update_continues_when_nodes_reconnect_to_a_new_leader(cluster: SmallCluster) -> None:
    service = cluster.create(replace(spec(mode=GLOBAL), update=UpdateConfig(parallelism=1)))
    cluster.run_agents()
    cluster.update(service.id, replace(service.spec, task=replace(service.spec.task, force_update=1)))
    assert len(cluster.tasks(service.id)) == 4
    cluster.change_leader()
    for number in range(3):
        cluster.set_state(f"node-{number}", NodeState.UNKNOWN)
    status = cluster.service(service.id).update_status
    assert status is not None
    assert status.state is UpdateState.UPDATING, "an update does not complete while nodes are unknown"
    for number in (2, 1, 0):
        cluster.set_state(f"node-{number}", NodeState.READY)
    assert len(cluster.tasks(service.id)) == 4, "the update replaces only one task at a time"
    cluster.run_agents()
    assert {task.spec.force_update for task in cluster.live(service.id)} == {1}


def test_GLB_04_failing_service_does_not_affect_another(cluster: SmallCluster) -> None:
    bad = cluster.create(spec(mode=GLOBAL, name="bad", restart=RestartPolicy(delay=0, max_attempts=2)))
    good = cluster.create(spec(mode=GLOBAL, name="good"))
    cluster.run_agents()
    before = [task.id for task in cluster.tasks(good.id)]
    for _ in range(3):
        for task in cluster.live(bad.id):
            cluster.report(task.id, TaskState.FAILED)
        cluster.run_agents()
    assert not cluster.live(bad.id)
    assert [task.id for task in cluster.tasks(good.id)] == before
    assert len(cluster.running(good.id)) == 3


def test_task_of_a_removed_node_is_deleted(cluster: SmallCluster) -> None:
    service = cluster.create(spec(mode=GLOBAL))
    cluster.run_agents()
    cluster.write(lambda tx: tx.delete(Node, "node-1"))
    cluster.settle()
    assert [task.node_id for task in cluster.tasks(service.id)] == ["node-0", "node-2"]


def test_GLB_03_new_leader_stops_a_duplicate_task(cluster: SmallCluster) -> None:
    service = cluster.create(spec(mode=GLOBAL, restart=RestartPolicy(RestartCondition.NONE)))
    cluster.run_agents()
    (task,) = cluster.store.tasks_of_slot(service.id, "node-1")
    cluster.write(lambda tx: tx.create(replace(task, id="twin")))
    cluster.change_leader()
    cluster.settle()
    assert where(cluster, service.id) == {"node-0": 1, "node-1": 1, "node-2": 1}
    assert Counter(task.node_id for task in cluster.tasks(service.id))["node-1"] == 2


def test_GLB_05_deleted_task_is_created_again_at_the_next_update(cluster: SmallCluster) -> None:
    service = cluster.create(spec(mode=GLOBAL))
    cluster.run_agents()
    (task,) = cluster.store.tasks_of_slot(service.id, "node-1")
    cluster.write(lambda tx: tx.delete(Task, task.id))
    cluster.wait(60)
    assert where(cluster, service.id) == {"node-0": 1, "node-2": 1}
    cluster.update(service.id, replace(service.spec, labels={"a": "b"}))
    assert where(cluster, service.id) == {"node-0": 1, "node-1": 1, "node-2": 1}


def test_global_service_gets_a_task_on_each_of_many_nodes() -> None:
    cluster = SmallCluster(nodes=1_200)  # too many tasks for one transaction
    service = cluster.create(spec(mode=GLOBAL))
    assert len(where(cluster, service.id)) == 1_200
    assert all(isinstance(task, Task) for task in cluster.live(service.id))
