"""Services with the label `pyswarm.ordered`."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.errors import InvalidArgument
from core.model import (
    NodeState,
    NodeStatus,
    RestartCondition,
    RestartPolicy,
    Service,
    ServiceMode,
    ServiceSpec,
    Task,
    TaskState,
    UpdateConfig,
    UpdateOrder,
    UpdateState,
)
from manager.control.explain import Scratch, dry_run, explain_service, explain_task
from manager.validation import validate_service_spec
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.updating import new_tasks, status

LABEL = "pyswarm.ordered"
AT_ONCE = UpdateConfig(parallelism=0)
NO_DELAY = RestartPolicy(delay=0)


@pytest.fixture
def cluster() -> SmallCluster:
    return SmallCluster(nodes=2, history=0)


def ordered(replicas: int = 3, image: str = "busybox", restart: RestartPolicy = NO_DELAY) -> ServiceSpec:
    made = spec(replicas, name="db", image=image, restart=restart)
    return replace(made, labels={LABEL: "True"}, update=AT_ONCE, rollback=AT_ONCE)


def started(cluster: SmallCluster, replicas: int = 3) -> Service:
    service = cluster.create(ordered(replicas))
    cluster.run_agents()
    assert len(cluster.running(service.id)) == replicas
    return service


def task_in(cluster: SmallCluster, service: Service, slot: int) -> Task:
    return [task for task in cluster.live(service.id) if task.slot == slot][-1]


def waiting(cluster: SmallCluster, service: Service) -> list[int]:
    """Return the slots whose task has no node."""
    return sorted(task.slot for task in cluster.live(service.id) if not task.node_id)


def updated(cluster: SmallCluster, service: Service) -> list[int]:
    return sorted(task.slot for task in new_tasks(cluster, service))


def make_healthy(cluster: SmallCluster, service: Service, slot: int) -> None:
    """End the slot's stopped tasks, and report its newest task as running."""
    for task in cluster.store.tasks_of_slot(service.id, slot):
        if task.desired_state >= TaskState.SHUTDOWN:
            cluster.report(task.id, TaskState.SHUTDOWN)
    cluster.report(task_in(cluster, service, slot).id, TaskState.RUNNING)


def change_leader(cluster: SmallCluster) -> None:
    cluster.change_leader()
    cluster.settle()


@pytest.mark.parametrize("new_leaders", [False, True])
def test_ORD_01_slots_start_upwards_each_after_the_one_before_is_healthy(
    cluster: SmallCluster, new_leaders: bool
) -> None:
    service = cluster.create(ordered())
    for slot, left in ((1, [2, 3]), (2, [3]), (3, [])):
        cluster.report(task_in(cluster, service, slot).id, TaskState.STARTING)
        if new_leaders:
            change_leader(cluster)
        cluster.wait(3600)
        assert waiting(cluster, service) == left
        make_healthy(cluster, service, slot)


def test_ORD_01_waiting_task_names_the_slot_before_it(cluster: SmallCluster) -> None:
    service = cluster.create(ordered())
    errors = [task.status.err for task in cluster.live(service.id)]
    assert errors == ["", "waits for slot 1 to be healthy", "waits for slot 2 to be healthy"]
    make_healthy(cluster, service, 1)
    assert task_in(cluster, service, 2).status.err == ""


def test_explanations_name_the_slot_for_which_a_task_waits(cluster: SmallCluster) -> None:
    service = cluster.create(ordered())
    scratch = Scratch(cluster.store.transaction(), (), cluster.now)
    assert explain_service(scratch, service).message == (
        f"db.2 waits for slot 1 to be healthy, because db has the label {LABEL}"
    )
    assert explain_task(scratch, task_in(cluster, service, 3)).message == "waits for slot 2 to be healthy"


def test_explanation_begins_with_why_the_first_slot_has_no_node() -> None:
    cluster = SmallCluster()
    service = cluster.create(ordered())
    message = explain_service(Scratch(cluster.store.transaction(), (), cluster.now), service).message
    assert message.startswith("1 of 3 tasks of db waits for a node: no suitable node")
    assert "; db.2 waits for slot 1 to be healthy" in message


def test_dry_run_places_all_slots(cluster: SmallCluster) -> None:
    explanation = dry_run(Scratch(cluster.store.transaction(), (), cluster.now), "id", ordered(), cluster.new_id)
    assert (explanation.waiting, sum(node.planned for node in explanation.nodes)) == (0, 3)


def test_ORD_01_new_leader_starts_a_slot_whose_turn_has_come(cluster: SmallCluster) -> None:
    service = cluster.create(ordered())
    first = task_in(cluster, service, 1)
    cluster.write(lambda tx: tx.update(replace(first, status=replace(first.status, state=TaskState.RUNNING))))
    change_leader(cluster)
    assert waiting(cluster, service) == [3]


def test_ORD_01_added_slots_start_in_order(cluster: SmallCluster) -> None:
    service = started(cluster, 2)
    cluster.update(service.id, ordered(5))
    assert waiting(cluster, service) == [4, 5]
    make_healthy(cluster, service, 3)
    assert waiting(cluster, service) == [5]


def test_ORD_01_slots_whose_removed_tasks_still_stop_start_in_order(cluster: SmallCluster) -> None:
    service = started(cluster)
    cluster.update(service.id, ordered(1))
    cluster.update(service.id, ordered(3))
    assert waiting(cluster, service) == [3]
    cluster.run_agents()
    assert len(cluster.running(service.id)) == 3


def test_ORD_01_added_slot_waits_for_the_update_of_the_slot_before_it(cluster: SmallCluster) -> None:
    service = started(cluster, 2)
    cluster.update(service.id, ordered(3, "other"))
    assert waiting(cluster, service) == [3]
    make_healthy(cluster, service, 2)
    assert waiting(cluster, service) == []


def test_removing_the_label_starts_all_slots(cluster: SmallCluster) -> None:
    service = cluster.create(ordered())
    cluster.update(service.id, replace(ordered(), labels={LABEL: "FALSE"}))
    assert waiting(cluster, service) == []


def test_adding_the_label_replaces_no_task(cluster: SmallCluster) -> None:
    service = cluster.create(replace(ordered(), labels={}))
    before = cluster.live(service.id)
    cluster.update(service.id, ordered())
    assert cluster.live(service.id) == before


@pytest.mark.parametrize("order", list(UpdateOrder))
@pytest.mark.parametrize("new_leaders", [False, True])
def test_ORD_02_update_goes_downwards_one_slot_at_a_time(
    cluster: SmallCluster, order: UpdateOrder, new_leaders: bool
) -> None:
    service = started(cluster)
    cluster.update(service.id, replace(ordered(image="other"), update=replace(AT_ONCE, order=order)))
    for slots in ([3], [2, 3], [1, 2, 3]):
        if new_leaders:
            change_leader(cluster)
        cluster.wait(10)
        assert updated(cluster, service) == slots
        make_healthy(cluster, service, slots[0])
    cluster.wait(10)
    assert status(cluster, service)[0] is UpdateState.COMPLETED


def test_ORD_02_update_keeps_its_delay(cluster: SmallCluster) -> None:
    service = started(cluster)
    cluster.update(service.id, replace(ordered(image="other"), update=UpdateConfig(delay=10 * SECOND)))
    make_healthy(cluster, service, 3)
    cluster.wait(9)
    assert updated(cluster, service) == [3]
    cluster.wait(1)
    assert updated(cluster, service) == [2, 3]


def test_ORD_02_failed_update_leaves_the_lower_slots_alone(cluster: SmallCluster) -> None:
    service = started(cluster)
    (old,) = cluster.store.tasks_of_slot(service.id, 3)
    cluster.update(service.id, ordered(image="other"))
    cluster.report(old.id, TaskState.SHUTDOWN)
    cluster.report(task_in(cluster, service, 3).id, TaskState.FAILED)
    assert (status(cluster, service)[0], updated(cluster, service)) == (UpdateState.PAUSED, [3])


def test_ORD_03_scaling_down_removes_the_highest_slots(cluster: SmallCluster) -> None:
    service = started(cluster, 4)
    cluster.report(task_in(cluster, service, 1).id, TaskState.FAILED)  # other services lose this slot first
    cluster.update(service.id, ordered(2))
    assert sorted(task.slot for task in cluster.live(service.id)) == [1, 2]


def test_ORD_03_scaling_down_keeps_a_low_slot_whose_task_was_not_restarted(cluster: SmallCluster) -> None:
    never = RestartPolicy(RestartCondition.NONE)
    service = cluster.create(ordered(restart=never))
    cluster.report(task_in(cluster, service, 1).id, TaskState.FAILED)
    cluster.update(service.id, ordered(2, "other", never))
    cluster.run_agents()
    assert sorted(task.slot for task in cluster.running(service.id)) == [1, 2]


def test_ORD_04_restarts_do_not_wait(cluster: SmallCluster) -> None:
    service = started(cluster)
    for task in cluster.live(service.id):
        cluster.report(task.id, TaskState.FAILED)
    change_leader(cluster)
    assert len(cluster.live(service.id)) == 3
    assert waiting(cluster, service) == []


def test_ORD_04_tasks_of_a_lost_node_do_not_wait(cluster: SmallCluster) -> None:
    service = started(cluster, 4)
    for name in ("node-0", "node-1"):
        cluster.put_node(replace(cluster.node(name), status=NodeStatus(NodeState.DOWN)))
        cluster.settle()
    cluster.put_node(replace(cluster.node("node-0"), status=NodeStatus(NodeState.READY)))
    cluster.settle()
    assert [task.node_id for task in cluster.live(service.id)] == ["node-0"] * 4


def test_ORD_04_rollback_follows_only_its_own_settings(cluster: SmallCluster) -> None:
    service = started(cluster)
    cluster.update(service.id, ordered(image="other"))
    cluster.run_agents()
    assert updated(cluster, service) == [1, 2, 3]
    cluster.roll_back(service.id)
    assert (updated(cluster, service), waiting(cluster, service)) == ([], [])


def test_ORD_04_waiting_slots_do_not_block_a_rollback(cluster: SmallCluster) -> None:
    one_by_one = UpdateConfig(parallelism=1)
    service = cluster.create(replace(ordered(), rollback=one_by_one))
    cluster.update(service.id, ordered(image="other"))
    cluster.roll_back(service.id)
    assert (updated(cluster, service), waiting(cluster, service)) == ([], [2, 3])
    cluster.run_agents()
    cluster.wait(10)
    assert (status(cluster, service)[0], len(cluster.running(service.id))) == (UpdateState.ROLLBACK_COMPLETED, 3)


def test_ORD_05_update_repairs_a_first_slot_that_never_gets_healthy(cluster: SmallCluster) -> None:
    service = cluster.create(ordered())
    cluster.report(task_in(cluster, service, 1).id, TaskState.STARTING)
    cluster.update(service.id, ordered(image="other"))
    cluster.wait(3600)
    assert (updated(cluster, service), waiting(cluster, service)) == ([1, 2, 3], [2, 3])
    cluster.run_agents()
    cluster.wait(10)
    assert (status(cluster, service)[0], len(cluster.running(service.id))) == (UpdateState.COMPLETED, 3)


def test_ORD_05_update_replaces_slots_that_do_not_run_before_it_stops_any_other(cluster: SmallCluster) -> None:
    service = started(cluster, 4)
    for slot in (1, 2):
        cluster.report(task_in(cluster, service, slot).id, TaskState.FAILED)
    cluster.update(service.id, ordered(4, "other"))
    assert updated(cluster, service) == [1, 2]
    make_healthy(cluster, service, 1)
    assert updated(cluster, service) == [1, 2]
    make_healthy(cluster, service, 2)
    assert updated(cluster, service) == [1, 2, 4]


@pytest.mark.parametrize("value", ["", "yes", "1", " true"])
def test_ORD_06_other_values_than_true_and_false_are_refused(value: str) -> None:
    with pytest.raises(InvalidArgument, match=f"invalid label {LABEL}='{value}': use true or false"):
        validate_service_spec(replace(spec(), labels={LABEL: value}))


@pytest.mark.parametrize("mode", [mode for mode in ServiceMode if mode is not ServiceMode.REPLICATED])
def test_ORD_06_global_services_and_jobs_cannot_be_ordered(mode: ServiceMode) -> None:
    validate_service_spec(replace(spec(None, mode=mode), labels={LABEL: "False"}))
    with pytest.raises(InvalidArgument, match="cannot be ordered: remove the label"):
        validate_service_spec(replace(spec(None, mode=mode), labels={LABEL: "TRUE"}))


def test_ORD_06_label_of_the_containers_is_refused() -> None:
    task = spec().task
    misplaced = replace(task, container=replace(task.container, labels={LABEL: "true"}))
    with pytest.raises(InvalidArgument, match=r"with --label, or under deploy\.labels"):
        validate_service_spec(replace(spec(), task=misplaced))
