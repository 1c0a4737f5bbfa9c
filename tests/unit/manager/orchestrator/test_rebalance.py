"""Rebalancing of services."""

from collections import Counter
from dataclasses import replace

import pytest

from core.errors import FailedPrecondition, InvalidArgument
from core.model import (
    Availability,
    NodeSpec,
    Rebalance,
    ResourceRequirements,
    Resources,
    RestartPolicy,
    Service,
    ServiceMode,
    Shortage,
    Task,
    TaskState,
    UpdateConfig,
    UpdateOrder,
)
from manager.transactions import services
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.stage import make_node

STOP_FIRST, START_FIRST = UpdateOrder
CPU = 10**9


def on_one_node(replicas: int = 4, **rest: object) -> tuple[SmallCluster, Service]:
    """Return a cluster of two nodes, and a service whose tasks all run on the first node."""
    cluster = SmallCluster(nodes=1)
    service = cluster.create(spec(replicas, **rest))  # type: ignore[arg-type]
    cluster.run_agents()
    cluster.put_node(make_node("node-1"))
    cluster.settle()
    return cluster, service


def rebalance(
    cluster: SmallCluster, service: Service, max_unavailable: int = 1, order: UpdateOrder = STOP_FIRST
) -> None:
    cluster.write(lambda tx: services.rebalance_service(tx, service.id, max_unavailable, order, cluster.now))
    cluster.settle()


def state(cluster: SmallCluster, service: Service) -> Rebalance:
    found = cluster.service(service.id).rebalance
    assert found is not None
    return found


def where(cluster: SmallCluster, service: Service) -> Counter[str]:
    return Counter(task.node_id for task in cluster.running(service.id))


def starting_tasks(cluster: SmallCluster, service: Service) -> list[Task]:
    return [task for task in cluster.live(service.id) if task.status.state is not TaskState.RUNNING]


def test_update_that_cancels_a_rebalance_keeps_its_own_new_tasks() -> None:
    cluster, service = on_one_node(2)
    rebalance(cluster, service)
    config = UpdateConfig(parallelism=0, order=START_FIRST)
    cluster.update(service.id, replace(spec(2, image="other"), update=config))
    assert state(cluster, service).error
    new = [task for task in cluster.tasks(service.id) if task.spec.container.image == "other"]
    assert [task.desired_state for task in new] == [TaskState.RUNNING] * 2


@pytest.mark.parametrize("order", [STOP_FIRST, START_FIRST])
def test_tasks_are_moved_until_the_service_is_balanced(order: UpdateOrder) -> None:
    cluster, service = on_one_node()
    rebalance(cluster, service, order=order)
    cluster.run_agents()
    assert where(cluster, service) == {"node-0": 2, "node-1": 2}
    assert (state(cluster, service).moved, state(cluster, service).error) == (2, "")
    assert state(cluster, service).completed_at
    assert sorted(task.slot for task in cluster.running(service.id)) == [1, 2, 3, 4]


@pytest.mark.parametrize("max_unavailable", [1, 2])
def test_order_stop_first_respects_max_unavailable(max_unavailable: int) -> None:
    cluster, service = on_one_node(8)
    rebalance(cluster, service, max_unavailable)
    while not state(cluster, service).completed_at:
        assert len(cluster.running(service.id)) >= 8 - max_unavailable
        slots = Counter(task.slot for task in cluster.running(service.id))
        assert set(slots.values()) == {1}
        cluster.run_agents_once()
    assert where(cluster, service) == {"node-0": 4, "node-1": 4}


def test_order_start_first_keeps_all_slots_running() -> None:
    cluster, service = on_one_node(6)
    rebalance(cluster, service, 2, START_FIRST)
    while not state(cluster, service).completed_at:
        assert len({task.slot for task in cluster.running(service.id)}) == 6
        assert len(cluster.live(service.id)) <= 8
        cluster.run_agents_once()
    assert where(cluster, service) == {"node-0": 3, "node-1": 3}


def test_old_task_runs_until_the_new_one_is_ready() -> None:
    cluster, service = on_one_node(2)
    rebalance(cluster, service)
    (new_task,) = starting_tasks(cluster, service)
    assert (new_task.node_id, new_task.desired_state) == ("node-1", TaskState.READY)
    cluster.report(new_task.id, TaskState.PREPARING)
    cluster.wait(60)
    assert len(cluster.running(service.id)) == 2
    cluster.report(new_task.id, TaskState.READY)
    (old,) = [task for task in cluster.running(service.id) if task.desired_state is TaskState.SHUTDOWN]
    assert cluster.task(new_task.id).desired_state is TaskState.READY
    cluster.wait(15)
    assert cluster.task(new_task.id).desired_state is TaskState.READY
    cluster.report(old.id, TaskState.SHUTDOWN)
    assert cluster.task(new_task.id).desired_state is TaskState.RUNNING


def test_balanced_service_is_not_changed() -> None:
    cluster = SmallCluster(nodes=2)
    service = cluster.create(spec(5))
    cluster.run_agents()
    before = [task.id for task in cluster.tasks(service.id)]
    rebalance(cluster, service)
    assert [task.id for task in cluster.tasks(service.id)] == before
    assert state(cluster, service).completed_at


@pytest.mark.parametrize("new_leader", [False, True])
def test_services_with_one_replica_are_spread_over_the_nodes(new_leader: bool) -> None:
    cluster = SmallCluster(nodes=1)
    made = [cluster.create(spec(1, name=f"web{number}")) for number in range(6)]
    cluster.run_agents()
    for name in ("node-1", "node-2"):
        cluster.put_node(make_node(name))
    for service in made:
        rebalance(cluster, service)
        if new_leader:
            cluster.change_leader()
            cluster.settle()
    cluster.run_agents()
    places = Counter[str]()
    for service in made:
        assert state(cluster, service).completed_at
        assert state(cluster, service).error == ""
        places += where(cluster, service)
    assert places == {"node-0": 2, "node-1": 2, "node-2": 2}
    assert sum(state(cluster, service).moved for service in made) == 4


def test_single_task_leaves_the_node_with_the_most_tasks() -> None:
    cluster = SmallCluster(nodes=1)
    others = cluster.create(spec(3, name="others"))
    service = cluster.create(spec(1))
    cluster.run_agents()
    cluster.put_node(make_node("node-1"))
    rebalance(cluster, service)
    cluster.run_agents()
    assert where(cluster, service) == {"node-1": 1}
    assert where(cluster, others) == {"node-0": 3}


def test_full_node_is_skipped_and_only_the_moved_task_stops() -> None:
    whole = ResourceRequirements(reservations=Resources(nano_cpus=CPU))
    cluster, service = on_one_node(4, resources=whole)
    cluster.put_node(make_node("node-1", cpus=0))
    cluster.put_node(make_node("node-2", cpus=1))
    cluster.settle()
    before = {task.id for task in cluster.running(service.id)}
    rebalance(cluster, service)
    cluster.run_agents()
    assert where(cluster, service) == {"node-0": 3, "node-2": 1}
    assert state(cluster, service).moved == 1
    assert state(cluster, service).error.endswith("host-node-2 cannot take one: needs 1 more CPU; 0 of 1 free")
    assert len(before & {task.id for task in cluster.running(service.id)}) == 3


def test_node_that_is_too_small_for_any_task_is_no_error() -> None:
    cluster, service = on_one_node(4, resources=ResourceRequirements(reservations=Resources(nano_cpus=CPU)))
    cluster.put_node(make_node("node-1", cpus=0))
    rebalance(cluster, service)
    cluster.run_agents()
    assert (bool(state(cluster, service).completed_at), state(cluster, service).error) == (True, "")


def test_node_on_which_the_new_task_fails_is_not_tried_again() -> None:
    cluster, service = on_one_node(2, restart=RestartPolicy(delay=0))
    rebalance(cluster, service, order=START_FIRST)
    (new_task,) = starting_tasks(cluster, service)
    cluster.report(new_task.id, TaskState.REJECTED)
    assert not starting_tasks(cluster, service)
    assert where(cluster, service) == {"node-0": 2}
    assert state(cluster, service).completed_at


def test_new_leader_continues_the_rebalance() -> None:
    cluster, service = on_one_node(8)
    rebalance(cluster, service, 2)
    for _ in range(60):
        cluster.run_agents_once()
        cluster.change_leader()
        cluster.settle()
        assert len(cluster.running(service.id)) >= 6
    cluster.run_agents()
    assert where(cluster, service) == {"node-0": 4, "node-1": 4}
    assert state(cluster, service).completed_at


def test_rebalance_avoids_a_node_that_is_drained_meanwhile() -> None:
    cluster, service = on_one_node(4)
    rebalance(cluster, service)
    cluster.put_node(replace(cluster.node("node-1"), spec=NodeSpec(availability=Availability.DRAIN)))
    cluster.settle()
    cluster.run_agents()
    assert where(cluster, service) == {"node-0": 4}
    assert state(cluster, service).completed_at
    assert not starting_tasks(cluster, service)


def test_service_can_be_scaled_down_and_removed_during_a_rebalance() -> None:
    cluster, service = on_one_node(6)
    rebalance(cluster, service, 3)
    cluster.update(service.id, replace(service.spec, replicas=1))
    cluster.run_agents()
    assert len(cluster.live(service.id)) == 1
    assert state(cluster, service).completed_at
    cluster.update(service.id, replace(service.spec, replicas=6))
    rebalance(cluster, service)
    cluster.remove_service(service.id)
    cluster.run_agents()
    assert not cluster.tasks(service.id)


def test_update_ends_the_rebalance() -> None:
    cluster, service = on_one_node(4)
    rebalance(cluster, service)
    cluster.update(service.id, spec(4, image="other"))
    assert "an update of the service has started" in state(cluster, service).error
    cluster.run_agents()
    cluster.wait(5)
    cluster.run_agents()
    assert {task.spec.container.image for task in cluster.running(service.id)} == {"other"}
    assert len(cluster.running(service.id)) == 4


def test_rebalance_fails_after_ten_minutes_without_a_move() -> None:
    cluster, service = on_one_node(4)
    rebalance(cluster, service)
    cluster.wait(599)
    assert not state(cluster, service).completed_at
    cluster.change_leader()
    cluster.wait(1)
    assert "no task could be moved for 10m0s" in state(cluster, service).error
    assert not starting_tasks(cluster, service)
    assert len(cluster.running(service.id)) == 4


def test_slot_without_a_running_task_counts_as_unavailable() -> None:
    cluster, service = on_one_node(4)
    (failing, *_) = cluster.running(service.id)
    cluster.report(failing.id, TaskState.FAILED)
    rebalance(cluster, service)
    assert len(cluster.live(service.id)) == 4
    cluster.wait(5)
    cluster.run_agents()
    cluster.run_agents()
    assert state(cluster, service).completed_at
    assert where(cluster, service) == {"node-0": 2, "node-1": 2}


def test_rebalance_of_unsuitable_services_is_refused() -> None:
    cluster = SmallCluster(nodes=2)
    global_service = cluster.create(spec(mode=ServiceMode.GLOBAL, name="global_service"))
    service = cluster.create(spec(2))
    with pytest.raises(InvalidArgument, match="is not a replicated service"):
        rebalance(cluster, global_service)
    with pytest.raises(InvalidArgument, match="max-unavailable must be at least 1"):
        rebalance(cluster, service, 0)
    cluster.run_agents()
    cluster.update(service.id, spec(2, image="other"))
    with pytest.raises(FailedPrecondition, match="is being updated: "):
        rebalance(cluster, service)
    cluster.run_agents()
    (failing, *_) = [task for task in cluster.running(service.id) if task.spec.container.image == "other"]
    cluster.report(failing.id, TaskState.FAILED)
    with pytest.raises(FailedPrecondition, match="is being updated, and the update is paused: "):
        rebalance(cluster, service)


def test_no_task_moves_to_a_node_under_pressure():
    cluster, service = on_one_node()
    cluster.change_node("node-1", description=replace(cluster.node("node-1").description, shortages=(Shortage.DISK,)))
    rebalance(cluster, service)
    cluster.run_agents()
    assert where(cluster, service) == {"node-0": 4}
    assert state(cluster, service).completed_at
