"""Rolling updates in clusters without free resources for the new tasks."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import (
    Availability,
    ContainerSpec,
    FailureAction,
    NodeState,
    NodeStatus,
    Placement,
    ResourceRequirements,
    Resources,
    RestartPolicy,
    Service,
    ServiceMode,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
    UpdateState,
)
from manager.orchestrator.rollout import PLACEMENT_LIMIT
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.stage import make_node
from tests.support.memory.updating import new_tasks, status

START_FIRST = UpdateConfig(order=UpdateOrder.START_FIRST)
STOP_FIRST = UpdateConfig(order=UpdateOrder.STOP_FIRST)


def wanted(image: str, update: UpdateConfig, replicas: int = 1, **rest: object) -> ServiceSpec:
    """Return a spec with at most one task per node."""
    made = spec(replicas, image=image, placement=Placement(max_replicas=1), restart=RestartPolicy(delay=0))
    return replace(made, update=update, **rest)  # type: ignore[arg-type]


def running_images(cluster: SmallCluster, service: Service) -> list[str]:
    return sorted(task.spec.container.image for task in cluster.running(service.id))


def update_state(cluster: SmallCluster, service: Service) -> UpdateState:
    status = cluster.service(service.id).update_status
    return UpdateState.UNKNOWN if status is None else status.state


def finish(cluster: SmallCluster, *without: str) -> None:
    """Run the agents of all nodes except those in `without` for one minute."""
    for _ in range(12):
        cluster.run_agents(without=without)
        cluster.wait(5)


def stuck_update(nodes: int = 1) -> tuple[SmallCluster, Service]:
    """Return a service whose update cannot continue: each node has an old task, and may run only one task."""
    cluster = SmallCluster(nodes=nodes)
    service = cluster.create(wanted("first", START_FIRST, nodes))
    cluster.run_agents()
    cluster.update(service.id, wanted("second", START_FIRST, nodes))
    finish(cluster)
    assert running_images(cluster, service) == ["first"] * nodes
    return cluster, service


@pytest.mark.parametrize("new_leader", [False, True])
@pytest.mark.parametrize("nodes", [1, 3])
def test_stuck_update_completes_after_its_order_becomes_stop_first(nodes: int, new_leader: bool) -> None:
    cluster, service = stuck_update(nodes)
    if new_leader:
        cluster.change_leader()
    cluster.update(service.id, wanted("second", STOP_FIRST, nodes))
    stopped = [task for task in cluster.running(service.id) if task not in cluster.live(service.id)]
    assert len(stopped) == 1, "one slot at a time"
    finish(cluster)
    assert running_images(cluster, service) == ["second"] * nodes
    assert update_state(cluster, service) is UpdateState.COMPLETED
    assert len(cluster.live(service.id)) == nodes


@pytest.mark.parametrize(
    ("change", "image"),
    [
        (lambda cluster, service: cluster.update(service.id, wanted("third", STOP_FIRST)), "third"),
        (lambda cluster, service: cluster.update(service.id, wanted("first", START_FIRST)), "first"),
        (lambda cluster, service: cluster.roll_back(service.id), "first"),
    ],
    ids=["stop-first with another image", "back to the old image", "rollback"],
)
def test_stuck_update_can_be_replaced_by_another_update(
    change: Callable[[SmallCluster, Service], Service], image: str
) -> None:
    cluster, service = stuck_update()
    change(cluster, service)
    finish(cluster)
    assert running_images(cluster, service) == [image]
    assert update_state(cluster, service) in (
        UpdateState.COMPLETED,
        UpdateState.ROLLBACK_COMPLETED,
        UpdateState.UNKNOWN,
    )


def test_rollback_completes_without_a_free_node() -> None:
    cluster, service = stuck_update()
    cluster.update(service.id, wanted("third", START_FIRST))
    cluster.roll_back(service.id)
    finish(cluster)
    assert running_images(cluster, service) == ["second"]
    assert update_state(cluster, service) is UpdateState.ROLLBACK_COMPLETED


def test_stuck_update_completes_after_max_replicas_is_raised() -> None:
    cluster, service = stuck_update()
    larger = wanted("second", START_FIRST)
    cluster.update(service.id, replace(larger, task=replace(larger.task, placement=Placement(max_replicas=2))))
    finish(cluster)
    assert running_images(cluster, service) == ["second"]


def test_stuck_global_update_completes_after_its_order_becomes_stop_first() -> None:
    cluster = SmallCluster(nodes=2)
    global_mode = {"mode": ServiceMode.GLOBAL, "replicas": None}
    service = cluster.create(wanted("first", START_FIRST, **global_mode))
    cluster.run_agents()
    cluster.update(service.id, wanted("second", START_FIRST, **global_mode))
    finish(cluster)
    assert running_images(cluster, service) == ["first"] * 2
    cluster.update(service.id, wanted("second", STOP_FIRST, **global_mode))
    finish(cluster)
    assert running_images(cluster, service) == ["second"] * 2


def images_on_other_nodes(cluster: SmallCluster, service: Service) -> list[str]:
    return [task.spec.container.image for task in cluster.running(service.id) if task.node_id != "node-0"]


@pytest.mark.parametrize("new_leader", [False, True])
@pytest.mark.parametrize("replicas", [4, 6])
def test_running_replicas_are_updated_while_others_wait_for_a_node(replicas: int, new_leader: bool) -> None:
    cluster = SmallCluster(nodes=4)
    service = cluster.create(wanted("first", STOP_FIRST, replicas))
    cluster.run_agents()
    cluster.put_node(replace(cluster.node("node-0"), status=NodeStatus(NodeState.DOWN)))
    finish(cluster, "node-0")
    assert images_on_other_nodes(cluster, service) == ["first"] * 3
    for image in ("second", "third"):
        cluster.update(service.id, wanted(image, STOP_FIRST, replicas))
        if new_leader:
            cluster.change_leader()
        fewest = 3
        for _ in range(60):
            cluster.run_agents(without=["node-0"])
            fewest = min(fewest, len(images_on_other_nodes(cluster, service)))
            cluster.wait(1)
        assert images_on_other_nodes(cluster, service) == [image] * 3
        assert fewest >= 2, "one task is replaced at a time"
        assert update_state(cluster, service) is UpdateState.UPDATING
    cluster.put_node(replace(cluster.node("node-0"), status=NodeStatus(NodeState.READY)))
    finish(cluster)
    assert running_images(cluster, service) == ["third"] * 4
    assert update_state(cluster, service) is (UpdateState.COMPLETED if replicas == 4 else UpdateState.UPDATING)


def drain_node_of_stopping_task(cluster: SmallCluster, service: Service) -> None:
    (stopping,) = [task for task in cluster.running(service.id) if task not in cluster.live(service.id)]
    node = cluster.node(stopping.node_id)
    cluster.put_node(replace(node, spec=replace(node.spec, availability=Availability.DRAIN)))


def test_drain_stops_only_tasks_on_the_drained_node_while_updated_replicas_wait_for_a_node() -> None:
    cluster = SmallCluster(nodes=3)
    slowly = UpdateConfig(delay=60 * SECOND)
    service = cluster.create(wanted("first", slowly, 3))
    cluster.run_agents()
    cluster.update(service.id, wanted("second", slowly, 5))
    cluster.run_agents()
    assert running_images(cluster, service) == ["first", "first", "second"], "two updated replicas wait for a node"
    cluster.update(service.id, replace(wanted("second", slowly, 5), labels={"a": "b"}))
    drain_node_of_stopping_task(cluster, service)
    finish(cluster)
    assert running_images(cluster, service) == ["first", "second"]


@pytest.mark.parametrize("replicas", [5, 500])
def test_drain_stops_only_tasks_on_the_drained_node_after_the_removal_of_waiting_replicas(replicas: int) -> None:
    cluster = SmallCluster(nodes=3)
    service = cluster.create(wanted("first", STOP_FIRST, replicas))
    cluster.run_agents()
    cluster.update(service.id, wanted("second", STOP_FIRST, 3))
    drain_node_of_stopping_task(cluster, service)
    finish(cluster)
    assert running_images(cluster, service) == ["first", "first"]


def test_update_succeeds_if_a_replica_never_had_a_node() -> None:
    cluster = SmallCluster(nodes=2)
    rolls_back = UpdateConfig(failure_action=FailureAction.ROLLBACK)
    service = cluster.create(wanted("first", rolls_back, 3))
    cluster.run_agents()
    cluster.update(service.id, wanted("second", rolls_back, 3))
    finish(cluster)
    assert update_state(cluster, service) is UpdateState.UPDATING
    cluster.wait(PLACEMENT_LIMIT / SECOND)
    assert update_state(cluster, service) is UpdateState.COMPLETED
    assert running_images(cluster, service) == ["second"] * 2


def test_update_with_impossible_constraints_stops_only_one_task() -> None:
    cluster = SmallCluster(nodes=3)
    service = cluster.create(wanted("first", STOP_FIRST, 3))
    cluster.run_agents()
    for image in ("second", "third"):
        misplaced = wanted(image, STOP_FIRST, 3)
        nowhere = Placement(constraints=("node.labels.a==b",), max_replicas=1)
        cluster.update(service.id, replace(misplaced, task=replace(misplaced.task, placement=nowhere)))
        finish(cluster)
        cluster.wait(PLACEMENT_LIMIT / SECOND)
        assert running_images(cluster, service) == ["first"] * 2
        assert update_state(cluster, service) is UpdateState.PAUSED


def test_global_update_skips_a_node_without_enough_resources() -> None:
    cluster = SmallCluster()
    for name, cpus in (("a", 1), ("b", 4), ("c", 4)):
        cluster.put_node(make_node(name, cpus=cpus))
    global_mode = {"mode": ServiceMode.GLOBAL, "replicas": None}
    reserved = ResourceRequirements(reservations=Resources(2 * 10**9))
    service = cluster.create(spec(resources=reserved, image="first", **global_mode))
    cluster.run_agents()
    for image in ("second", "third"):
        cluster.update(service.id, spec(resources=reserved, image=image, **global_mode))
        finish(cluster)
        assert running_images(cluster, service) == [image] * 2


def test_global_update_stops_only_one_task_while_an_idle_node_is_down() -> None:
    cluster = SmallCluster()
    for name, cpus in (("a", 1), ("b", 2), ("c", 4), ("d", 4)):
        cluster.put_node(make_node(name, cpus=cpus))

    def reserving(cpus: int, image: str) -> ServiceSpec:
        reserved = ResourceRequirements(reservations=Resources(cpus * 10**9))
        return spec(None, mode=ServiceMode.GLOBAL, resources=reserved, image=image)

    service = cluster.create(reserving(2, "first"))
    cluster.run_agents()
    cluster.put_node(replace(cluster.node("a"), status=NodeStatus(NodeState.DOWN)))
    cluster.settle()
    cluster.update(service.id, reserving(3, "second"))
    finish(cluster)
    assert running_images(cluster, service) == ["first"] * 2, (
        "the update waits, because node b has too few CPUs for its new task"
    )


@pytest.fixture
def cluster() -> SmallCluster:
    return SmallCluster(nodes=3)


def start_nowhere(cluster: SmallCluster, config: UpdateConfig, grace: int | None = None) -> Service:
    """Return a service with two tasks. Its update cannot continue, because no node satisfies the new constraints."""
    container = ContainerSpec(image="busybox", stop_grace_period=grace)
    service = cluster.create(replace(spec(2, container=container), update=config))
    cluster.run_agents()
    nowhere = spec(2, image="other", placement=Placement(("node.labels.zone==nowhere",)))
    service = cluster.update(service.id, replace(nowhere, update=config))
    if grace is None:
        cluster.run_agents()
    return service


def test_update_status_names_the_waiting_task_and_the_reason(cluster: SmallCluster) -> None:
    service = cluster.create(spec(2))
    cluster.run_agents()
    nowhere = spec(2, image="other", placement=Placement(("node.labels.zone==nowhere",)))
    cluster.update(service.id, nowhere)
    cluster.run_agents()
    (waiting,) = new_tasks(cluster, service)
    state, message = status(cluster, service)
    assert state is UpdateState.UPDATING
    assert message.startswith(f"update in progress: task {waiting.id} waits: no suitable node")
    cluster.update(service.id, spec(2, image="third"))
    cluster.run_agents()
    assert status(cluster, service)[1] == "update in progress"


def test_update_pauses_if_a_task_finds_no_node_in_time(cluster: SmallCluster) -> None:
    service = start_nowhere(cluster, UpdateConfig())
    cluster.wait(599)
    assert status(cluster, service)[0] is UpdateState.UPDATING
    cluster.wait(1)
    (waiting,) = new_tasks(cluster, service)
    state, message = status(cluster, service)
    assert state is UpdateState.PAUSED
    assert message.startswith(f"update paused because task {waiting.id} has found no node for 10m0s: no suitable node")


def test_change_of_leader_does_not_restart_the_placement_time_limit(cluster: SmallCluster) -> None:
    service = start_nowhere(cluster, UpdateConfig())
    cluster.wait(400)
    cluster.change_leader()
    cluster.wait(200)
    assert status(cluster, service)[0] is UpdateState.PAUSED


def test_update_rolls_back_if_a_task_finds_no_node_in_time(cluster: SmallCluster) -> None:
    service = start_nowhere(cluster, UpdateConfig(failure_action=FailureAction.ROLLBACK))
    cluster.wait(600)
    assert status(cluster, service)[0] is UpdateState.ROLLBACK_STARTED
    cluster.run_agents()
    cluster.wait(5)
    state, message = status(cluster, service)
    assert state is UpdateState.ROLLBACK_COMPLETED
    assert message.startswith("rollback completed: update rolled back because task ")
    assert "has found no node for 10m0s: no suitable node" in message
    assert len(cluster.running(service.id)) == 2


def test_update_skips_a_waiting_task_if_failures_are_ignored(cluster: SmallCluster) -> None:
    service = start_nowhere(cluster, UpdateConfig(failure_action=FailureAction.CONTINUE))
    (first,) = new_tasks(cluster, service)
    cluster.wait(600)
    cluster.run_agents()
    assert len(new_tasks(cluster, service)) == 2
    state, message = status(cluster, service)
    assert state is UpdateState.UPDATING
    assert f"task {first.id} waits" in message
    node = cluster.node("node-0")
    cluster.put_node(replace(node, spec=replace(node.spec, labels={"zone": "nowhere"})))
    cluster.settle()
    cluster.run_agents()
    cluster.wait(5)
    assert status(cluster, service)[0] is UpdateState.COMPLETED


def test_placement_time_limit_starts_after_the_old_task_stops(cluster: SmallCluster) -> None:
    service = start_nowhere(cluster, UpdateConfig(), grace=3600 * SECOND)
    cluster.wait(1200)
    assert status(cluster, service)[0] is UpdateState.UPDATING
    cluster.run_agents()
    cluster.wait(599)
    assert status(cluster, service)[0] is UpdateState.UPDATING
    cluster.wait(1)
    assert status(cluster, service)[0] is UpdateState.PAUSED


def test_resumed_update_has_the_full_time_to_find_a_node(cluster: SmallCluster) -> None:
    service = start_nowhere(cluster, UpdateConfig())
    cluster.wait(600)
    cluster.update(service.id, cluster.service(service.id).spec)
    cluster.wait(599)
    assert status(cluster, service)[0] is UpdateState.UPDATING
    cluster.wait(1)
    assert status(cluster, service)[0] is UpdateState.PAUSED


def test_rollback_pauses_if_a_task_finds_no_node_in_time(cluster: SmallCluster) -> None:
    one_each = Placement(max_replicas=1)
    service = cluster.create(spec(4, placement=one_each))
    cluster.run_agents()
    cluster.update(service.id, spec(3, placement=one_each))
    cluster.run_agents()
    cluster.roll_back(service.id)
    assert "waits: no suitable node" in status(cluster, service)[1]
    cluster.wait(600)
    state, message = status(cluster, service)
    assert state is UpdateState.ROLLBACK_PAUSED
    assert "has found no node for 10m0s" in message
