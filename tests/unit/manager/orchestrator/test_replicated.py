"""The slots of replicated services. The ids in the test names refer to docs/internals/swarm-behaviour.md."""

from collections import Counter
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import Availability, Node, NodeState, RestartCondition, RestartPolicy, Task, TaskState
from tests.support.memory.small_cluster import SmallCluster, spec

NO_DELAY = RestartPolicy(delay=0)


@pytest.fixture
def cluster() -> SmallCluster:
    return SmallCluster(nodes=3)


def slots(cluster: SmallCluster, service_id: str) -> list[int]:
    return sorted(task.slot for task in cluster.live(service_id))


def test_REP_01_new_leader_creates_missing_tasks_of_existing_services(cluster: SmallCluster) -> None:
    service = cluster.create(replace(spec(3), replicas=0))
    cluster.lead()
    cluster.write(lambda tx: tx.update(replace(cluster.service(service.id), spec=replace(service.spec, replicas=3))))
    cluster.lead()
    cluster.settle()
    assert slots(cluster, service.id) == [1, 2, 3]


def test_REP_01_scaling_creates_and_removes_tasks(cluster: SmallCluster) -> None:
    service = cluster.create(spec(2))
    cluster.run_agents()
    cluster.update(service.id, spec(5))
    assert slots(cluster, service.id) == [1, 2, 3, 4, 5]
    cluster.run_agents()
    cluster.update(service.id, spec(2))
    removed = [task for task in cluster.tasks(service.id) if task.desired_state is TaskState.REMOVE]
    assert len(removed) == 3
    assert len(cluster.live(service.id)) == 2
    cluster.run_agents()
    assert len(cluster.tasks(service.id)) == 2


def test_REP_01_default_number_of_replicas_is_one(cluster: SmallCluster) -> None:
    assert slots(cluster, cluster.create(spec(None)).id) == [1]


def test_REP_02_deleted_task_is_created_again(cluster: SmallCluster) -> None:
    service = cluster.create(spec(2))
    cluster.run_agents()
    lost = cluster.live(service.id)[0]
    cluster.write(lambda tx: tx.delete(Task, lost.id))
    cluster.settle()
    assert slots(cluster, service.id) == [1, 2]


def test_REP_02_deleting_the_service_removes_all_its_tasks(cluster: SmallCluster) -> None:
    service = cluster.create(spec(4))
    cluster.run_agents()
    cluster.remove_service(service.id)
    assert {task.desired_state for task in cluster.tasks(service.id)} == {TaskState.REMOVE}
    cluster.run_agents()
    assert not cluster.tasks(service.id)


def test_REP_03_scaling_down_removes_unassigned_tasks_first(cluster: SmallCluster) -> None:
    service = cluster.create(spec(6))
    cluster.run_agents()
    # While the other two nodes are paused, node-2 gets all new tasks and becomes the fullest.
    for name in ("node-0", "node-1"):
        node = cluster.node(name)
        cluster.put_node(replace(node, spec=replace(node.spec, availability=Availability.PAUSE)))
    cluster.update(service.id, spec(9))
    cluster.run_agents()
    node = cluster.node("node-2")
    cluster.put_node(replace(node, spec=replace(node.spec, availability=Availability.PAUSE)))
    cluster.update(service.id, spec(11))
    waiting = {task.id for task in cluster.live(service.id) if not task.node_id}
    assert len(waiting) == 2
    cluster.update(service.id, spec(6))
    assert waiting.isdisjoint(task.id for task in cluster.live(service.id))
    assert Counter(task.node_id for task in cluster.live(service.id)) == {"node-0": 2, "node-1": 2, "node-2": 2}


def test_REP_03_scaling_down_on_one_node_keeps_the_running_tasks() -> None:
    cluster = SmallCluster(nodes=1)
    service = cluster.create(spec(4))
    first, *others = cluster.live(service.id)
    for task in others:
        cluster.report(task.id, TaskState.RUNNING)
    cluster.report(first.id, TaskState.PREPARING)
    cluster.update(service.id, spec(3))
    assert {task.id for task in cluster.live(service.id)} == {task.id for task in others}


def test_REP_04_new_tasks_take_the_lowest_free_slots(cluster: SmallCluster) -> None:
    service = cluster.create(spec(5))
    cluster.run_agents()
    lost = [task for task in cluster.live(service.id) if task.slot in (2, 4)]
    cluster.write(lambda tx: [tx.delete(Task, task.id) for task in lost])
    cluster.update(service.id, spec(6))
    assert slots(cluster, service.id) == [1, 2, 3, 4, 5, 6]


def test_REP_04_restarted_task_keeps_its_slot(cluster: SmallCluster) -> None:
    service = cluster.create(spec(3, restart=NO_DELAY))
    cluster.run_agents()
    failed = next(task for task in cluster.live(service.id) if task.slot == 2)
    cluster.report(failed.id, TaskState.FAILED, exit_code=1)
    assert slots(cluster, service.id) == [1, 2, 3]
    assert failed.id not in {task.id for task in cluster.live(service.id)}


def test_REP_04_remaining_tasks_keep_their_slots_after_scaling_down(cluster: SmallCluster) -> None:
    service = cluster.create(spec(6))
    cluster.run_agents()
    cluster.update(service.id, spec(3))
    kept = slots(cluster, service.id)
    cluster.run_agents()
    cluster.settle()
    assert slots(cluster, service.id) == kept


@pytest.mark.parametrize("state", [TaskState.FAILED, TaskState.REJECTED])
def test_REP_05_new_leader_replaces_ended_tasks(cluster: SmallCluster, state: TaskState) -> None:
    service = cluster.create(spec(2, restart=NO_DELAY))
    cluster.run_agents()
    ended = cluster.live(service.id)[0]
    cluster.write(lambda tx: tx.update(replace(cluster.task(ended.id), status=replace(ended.status, state=state))))
    cluster.change_leader()
    cluster.settle()
    assert slots(cluster, service.id) == [1, 2]
    assert cluster.task(ended.id).desired_state is TaskState.SHUTDOWN


def test_REP_05_new_leader_replaces_the_tasks_of_lost_and_drained_nodes() -> None:
    cluster = SmallCluster(nodes=4)
    service = cluster.create(spec(8))
    cluster.run_agents()
    down, drained = cluster.node("node-0"), cluster.node("node-1")

    def change_nodes(tx) -> None:  # type: ignore[no-untyped-def]
        tx.update(replace(down, status=replace(down.status, state=NodeState.DOWN)))
        tx.update(replace(drained, spec=replace(drained.spec, availability=Availability.DRAIN)))
        tx.delete(Node, "node-2")

    cluster.write(change_nodes)
    cluster.change_leader()
    cluster.settle()
    assert slots(cluster, service.id) == list(range(1, 9))
    assert {task.node_id for task in cluster.live(service.id)} == {"node-3"}


def test_REP_05_node_in_the_state_unknown_keeps_its_tasks(cluster: SmallCluster) -> None:
    service = cluster.create(spec(6))
    cluster.run_agents()
    before = {task.id for task in cluster.live(service.id)}
    for node in list(cluster.store.nodes()):
        cluster.put_node(replace(node, status=replace(node.status, state=NodeState.UNKNOWN)))
    cluster.change_leader()
    cluster.wait(60)
    assert {task.id for task in cluster.live(service.id)} == before


def test_REP_06_new_leader_waits_only_for_the_rest_of_the_restart_delay(cluster: SmallCluster) -> None:
    service = cluster.create(spec(1, restart=RestartPolicy(delay=10 * SECOND)))
    cluster.run_agents()
    cluster.report(cluster.live(service.id)[0].id, TaskState.FAILED)
    cluster.wait(6)
    cluster.change_leader()
    cluster.wait(3.9)
    assert cluster.live(service.id)[0].desired_state is TaskState.READY
    cluster.wait(0.1)
    assert cluster.live(service.id)[0].desired_state is TaskState.RUNNING


@pytest.mark.parametrize("what", ["drain", "down", "deleted"])
def test_REP_07_tasks_of_a_lost_node_are_replaced_on_other_nodes(cluster: SmallCluster, what: str) -> None:
    service = cluster.create(spec(6))
    cluster.run_agents()
    node = cluster.node("node-0")
    moved = {task.slot for task in cluster.live(service.id) if task.node_id == node.id}
    if what == "drain":
        cluster.put_node(replace(node, spec=replace(node.spec, availability=Availability.DRAIN)))
    elif what == "down":
        cluster.put_node(replace(node, status=replace(node.status, state=NodeState.DOWN)))
    else:
        cluster.write(lambda tx: tx.delete(Node, node.id))
    cluster.settle()
    assert len(moved) == 2
    assert slots(cluster, service.id) == [1, 2, 3, 4, 5, 6]
    assert Counter(task.node_id for task in cluster.live(service.id)) == {"node-1": 3, "node-2": 3}
    left = [task for task in cluster.tasks(service.id) if task.node_id == node.id]
    assert {task.desired_state for task in left} == {TaskState.SHUTDOWN}


def test_REP_07_paused_node_keeps_its_tasks(cluster: SmallCluster) -> None:
    service = cluster.create(spec(6))
    cluster.run_agents()
    before = {task.id for task in cluster.live(service.id)}
    node = cluster.node("node-0")
    cluster.put_node(replace(node, spec=replace(node.spec, availability=Availability.PAUSE)))
    cluster.wait(60)
    assert {task.id for task in cluster.live(service.id)} == before


def test_REP_07_tasks_of_a_drained_node_are_not_replaced_if_restarts_are_disabled(cluster: SmallCluster) -> None:
    service = cluster.create(spec(3, restart=RestartPolicy(RestartCondition.NONE)))
    cluster.run_agents()
    node = cluster.node("node-0")
    cluster.put_node(replace(node, spec=replace(node.spec, availability=Availability.DRAIN)))
    cluster.settle()
    cluster.change_leader()
    cluster.settle()
    assert len(cluster.live(service.id)) == 2


def test_service_that_is_too_large_for_one_step_gets_all_its_tasks() -> None:
    cluster = SmallCluster(nodes=50)
    service = cluster.create(spec(3_000))
    assert slots(cluster, service.id) == list(range(1, 3_001))
    cluster.report_all_running(service.id)
    cluster.remove_service(service.id)
    assert {task.desired_state for task in cluster.tasks(service.id)} == {TaskState.REMOVE}


def test_new_task_waits_until_the_old_task_in_its_slot_has_stopped(cluster: SmallCluster) -> None:
    service = cluster.create(spec(1))
    cluster.run_agents()
    cluster.update(service.id, replace(service.spec, replicas=0))
    cluster.update(service.id, service.spec)
    old, new = cluster.tasks(service.id)
    assert (old.status.state, old.desired_state) == (TaskState.RUNNING, TaskState.REMOVE)
    assert new.desired_state is TaskState.READY
    cluster.report(old.id, TaskState.SHUTDOWN)
    assert cluster.task(new.id).desired_state is TaskState.RUNNING
