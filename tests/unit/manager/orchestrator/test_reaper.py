"""Deletion of old task objects.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

from collections import Counter
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import (
    Cluster,
    ContainerSpec,
    FailureAction,
    Node,
    NodeState,
    RestartPolicy,
    Service,
    ServiceMode,
    TaskState,
    TaskStatus,
    UpdateConfig,
    UpdateOrder,
)
from manager.state.store import EventKind
from tests.support.memory.small_cluster import SmallCluster, spec


def fail_slot(cluster: SmallCluster, service_id: str, slot: int) -> None:
    cluster.run_agents()
    task = next(task for task in cluster.live(service_id) if task.slot == slot)
    cluster.report(task.id, TaskState.FAILED)


@pytest.mark.parametrize(("limit", "kept"), [(5, 5), (2, 2), (1, 1), (0, 1), (-1, 9)])
def test_RPR_01_history_limit_includes_the_live_task(limit: int, kept: int) -> None:
    cluster = SmallCluster(nodes=1, history=limit)
    service = cluster.create(spec(2, restart=RestartPolicy(delay=0)))
    for _ in range(8):
        fail_slot(cluster, service.id, 1)
    tasks = cluster.tasks(service.id)
    assert Counter(task.slot for task in tasks) == {1: kept, 2: 1}
    assert [task.id for task in tasks if task.slot == 1][-1] == next(
        task.id for task in cluster.live(service.id) if task.slot == 1
    )


def test_RPR_01_history_limit_deletes_only_ended_tasks() -> None:
    cluster = SmallCluster(nodes=2, history=2)
    service = cluster.create(spec(1, restart=RestartPolicy(delay=0)))
    cluster.run_agents()
    (stuck,) = cluster.live(service.id)
    node = cluster.node(stuck.node_id)
    cluster.put_node(replace(node, status=replace(node.status, state=NodeState.DOWN)))
    cluster.settle()
    for _ in range(4):
        cluster.run_agents(without=[stuck.node_id])
        (task,) = cluster.live(service.id)
        cluster.report(task.id, TaskState.FAILED)
    states = [task.status.state for task in cluster.tasks(service.id)]
    assert states[0] is TaskState.RUNNING, "the task may still run on the down node"
    assert len(states) == 2
    assert cluster.task(stuck.id).desired_state is TaskState.SHUTDOWN


def test_RPR_01_new_task_displaces_the_oldest_ended_task() -> None:
    cluster = SmallCluster(nodes=2, history=2)
    service = cluster.create(spec(1, restart=RestartPolicy(delay=0)))
    fail_slot(cluster, service.id, 1)
    cluster.run_agents()
    node = cluster.node(cluster.running(service.id)[0].node_id)
    cluster.put_node(replace(node, status=replace(node.status, state=NodeState.DOWN)))
    cluster.settle()
    assert [task.status.state for task in cluster.tasks(service.id)] == [TaskState.RUNNING, TaskState.ASSIGNED]


def test_RPR_01_reduced_history_limit_applies_to_existing_tasks() -> None:
    cluster = SmallCluster(nodes=1)
    service = cluster.create(spec(1, restart=RestartPolicy(delay=0)))
    for _ in range(6):
        fail_slot(cluster, service.id, 1)
    held = cluster.store.cluster
    assert isinstance(held, Cluster)
    cluster.write(lambda tx: tx.update(replace(held, spec=replace(held.spec, task_history_limit=2))))
    cluster.settle()
    assert len(cluster.tasks(service.id)) == 2


def test_RPR_02_history_needed_for_max_attempts_is_kept() -> None:
    cluster = SmallCluster(nodes=1, history=1)
    service = cluster.create(spec(1, restart=RestartPolicy(delay=0, max_attempts=3)))
    for _ in range(4):
        fail_slot(cluster, service.id, 1)
    assert not cluster.live(service.id)
    assert len(cluster.tasks(service.id)) == 4


@pytest.mark.parametrize("limit", [0, 1, 2])
@pytest.mark.parametrize("mode", [ServiceMode.REPLICATED, ServiceMode.GLOBAL])
def test_RPR_02_short_history_does_not_shorten_the_restart_delay(limit: int, mode: ServiceMode) -> None:
    cluster = SmallCluster(nodes=1, history=limit)
    service = cluster.create(spec(1, mode=mode, restart=RestartPolicy(delay=30 * SECOND)))
    cluster.run_agents()
    for _ in range(3):
        (task,) = cluster.running(service.id)
        cluster.report(task.id, TaskState.FAILED)
        cluster.change_leader()
        cluster.run_agents()
        assert not cluster.running(service.id)
        cluster.wait(30)
        cluster.run_agents()
        assert len(cluster.tasks(service.id)) == max(1, limit), "the history is trimmed after the delay"


@pytest.mark.parametrize(("limit", "attempts"), [(0, 0), (1, 0), (2, 0), (5, 1), (5, 3)])
def test_RPR_02_restart_policy_applies_while_the_old_task_stops(limit: int, attempts: int) -> None:
    cluster = SmallCluster(nodes=1, history=limit)
    restart = RestartPolicy(delay=30 * SECOND, max_attempts=attempts)
    slow = ContainerSpec(image="busybox", stop_grace_period=600 * SECOND)
    service = cluster.create(spec(1, container=slow, restart=restart))
    cluster.run_agents()
    cluster.update(service.id, spec(1, container=replace(slow, image="wrong"), restart=restart))
    tried = set()
    for _ in range(6):
        for task in cluster.live(service.id):
            tried.add(task.id)
            cluster.report(task.id, TaskState.REJECTED)
    assert len(tried) == 2
    for _ in range(20):
        cluster.wait(10)
        for task in cluster.live(service.id):
            tried.add(task.id)
            cluster.report(task.id, TaskState.REJECTED)
    assert len(tried) == attempts + 1 if attempts else 5 <= len(tried) <= 8


@pytest.mark.parametrize("limit", [0, 1, 2])
def test_RPR_02_restart_delay_applies_during_a_start_first_update(limit: int) -> None:
    cluster = SmallCluster(nodes=1, history=limit)
    config = UpdateConfig(order=UpdateOrder.START_FIRST, failure_action=FailureAction.CONTINUE)
    restart = RestartPolicy(delay=30 * SECOND)
    service = cluster.create(replace(spec(1, restart=restart), update=config))
    cluster.run_agents()
    cluster.update(service.id, replace(spec(1, image="wrong", restart=restart), update=config))
    tried = set()
    for _ in range(6):
        for task in cluster.live(service.id):
            if task.spec.container.image == "wrong":
                tried.add(task.id)
                cluster.report(task.id, TaskState.REJECTED)
    assert len(tried) == 1


def test_RPR_05_many_tasks_are_deleted_in_one_log_entry() -> None:
    cluster = SmallCluster(nodes=2)
    service = cluster.create(spec(150))
    cluster.report_all_running(service.id)
    entries: list[int] = []
    cluster.store.watch(lambda commit: entries.append(sum(event.kind is EventKind.DELETE for event in commit.events)))
    cluster.write(lambda tx: tx.delete(Service, service.id))
    cluster.settle()
    stopped = [replace(task, status=TaskStatus(cluster.now, TaskState.SHUTDOWN)) for task in cluster.tasks(service.id)]
    cluster.write(lambda tx: [tx.update(task) for task in stopped])
    cluster.settle()
    assert not cluster.tasks(service.id)
    assert [deleted for deleted in entries if deleted] == [1, 150]


def test_RPR_03_assigned_task_is_kept_until_it_has_ended() -> None:
    cluster = SmallCluster(nodes=1)
    service = cluster.create(spec(2))
    cluster.run_agents()
    cluster.update(service.id, spec(1))
    (leaving,) = [task for task in cluster.tasks(service.id) if task.desired_state is TaskState.REMOVE]
    cluster.wait(3_600)
    assert cluster.task(leaving.id).status.state is TaskState.RUNNING
    cluster.report(leaving.id, TaskState.SHUTDOWN)
    assert cluster.store.task(leaving.id) is None


def test_RPR_03_unassigned_task_is_deleted_at_once() -> None:
    cluster = SmallCluster(nodes=0)
    service = cluster.create(spec(3))
    assert len(cluster.tasks(service.id)) == 3
    cluster.update(service.id, spec(1))
    assert len(cluster.tasks(service.id)) == 1
    cluster.remove_service(service.id)
    assert not cluster.tasks(service.id)


def test_RPR_03_completed_task_of_a_removed_service_is_deleted() -> None:
    cluster = SmallCluster(nodes=1)
    service = cluster.create(spec(1))
    cluster.run_agents()
    (task,) = cluster.live(service.id)
    cluster.remove_service(service.id)
    cluster.report(task.id, TaskState.COMPLETE)
    assert not cluster.tasks(service.id)


def test_RPR_04_new_leader_deletes_tasks_of_removed_services() -> None:
    cluster = SmallCluster(nodes=1)
    service = cluster.create(spec(2, restart=RestartPolicy(delay=0)))
    fail_slot(cluster, service.id, 1)
    cluster.run_agents()
    cluster.write(lambda tx: tx.delete(Service, service.id))
    cluster.change_leader()
    cluster.settle()
    assert {task.desired_state for task in cluster.tasks(service.id)} == {TaskState.REMOVE}
    cluster.run_agents()
    assert not cluster.tasks(service.id)


@pytest.mark.parametrize("led_by", ["the same leader", "a new leader"])
def test_tasks_of_a_removed_node_are_orphaned_and_can_be_deleted(led_by: str) -> None:
    cluster = SmallCluster(nodes=2)
    service = cluster.create(spec(2))
    cluster.run_agents()
    cluster.write(lambda tx: tx.delete(Node, "node-0"))
    if led_by == "a new leader":
        cluster.change_leader()
    cluster.settle()
    orphan = next(task for task in cluster.tasks(service.id) if task.node_id == "node-0")
    assert orphan.status.state is TaskState.ORPHANED
    assert orphan.desired_state is TaskState.SHUTDOWN
    assert {task.node_id for task in cluster.live(service.id)} == {"node-1"}
    cluster.remove_service(service.id)
    assert cluster.store.task(orphan.id) is None


def test_removal_of_a_down_node_deletes_tasks_of_removed_services() -> None:
    cluster = SmallCluster(nodes=2)
    service = cluster.create(spec(2))
    cluster.run_agents()
    node = cluster.node("node-0")
    cluster.put_node(replace(node, status=replace(node.status, state=NodeState.DOWN)))
    cluster.remove_service(service.id)
    cluster.run_agents(without=["node-0"])
    assert [task.node_id for task in cluster.tasks(service.id)] == ["node-0"]
    cluster.write(lambda tx: tx.delete(Node, "node-0"))
    cluster.settle()
    assert not cluster.tasks(service.id)


def test_first_failure_of_a_crash_loop_stays_within_the_history_limit() -> None:
    cluster = SmallCluster(nodes=1)
    service = cluster.create(spec(1, restart=RestartPolicy(delay=0)))
    (first,) = cluster.live(service.id)
    for _ in range(12):
        fail_slot(cluster, service.id, 1)
    assert (len(cluster.tasks(service.id)), cluster.task(first.id).status.state) == (5, TaskState.FAILED)
