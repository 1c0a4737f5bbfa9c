"""Rolling updates whose new tasks fail.

Ids in test names refer to docs/internals/swarm-behaviour.md.
"""

from collections.abc import Callable
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import (
    Availability,
    DependencyCondition,
    FailureAction,
    NodeState,
    RestartCondition,
    RestartPolicy,
    Service,
    ServiceDependency,
    ServiceMode,
    ServiceSpec,
    Task,
    TaskState,
    UpdateConfig,
    UpdateOrder,
    UpdateState,
)
from manager.diagnosis import Code, Phase, status_of
from manager.orchestrator.update_status import state_of
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.updating import new_tasks, status

NEVER = RestartPolicy(condition=RestartCondition.NONE)
AT_ONCE = RestartPolicy(delay=0)


@pytest.fixture
def cluster() -> SmallCluster:
    return SmallCluster(nodes=3)


def start_update(cluster: SmallCluster, replicas: int, config: UpdateConfig, restart: RestartPolicy = NEVER) -> Service:
    """Return a running service that is being updated to another image."""
    service = cluster.create(replace(spec(replicas, restart=restart), update=config))
    cluster.run_agents()
    return cluster.update(service.id, wanted(replicas, config, restart))


def wanted(replicas: int, config: UpdateConfig, restart: RestartPolicy = NEVER) -> ServiceSpec:
    return replace(spec(replicas, image="other", restart=restart), update=config)


def run(cluster: SmallCluster, service: Service, fails: Callable[[Task], bool], seconds: int = 60) -> list[str]:
    """Run the agents for `seconds`. If `fails` returns True for a new task, the task fails as soon as it runs.

    Return the ids of the failed tasks in the order of their failures.
    """
    failed = []
    for _ in range(2 * seconds):
        cluster.run_agents_once()
        for task in new_tasks(cluster, service):
            if task.status.state is TaskState.RUNNING and fails(task):
                cluster.report(task.id, TaskState.FAILED)
                failed.append(task.id)
    return failed


def first_running(cluster: SmallCluster, service: Service) -> Task:
    """Run the agents until a new task of the update runs, and return this task."""
    while True:
        cluster.run_agents_once()
        for task in new_tasks(cluster, service):
            if task.status.state is TaskState.RUNNING:
                return task


def test_UPD_04_failed_update_pauses_until_the_next_update(cluster: SmallCluster) -> None:
    service = start_update(cluster, 4, UpdateConfig())
    failed = run(cluster, service, lambda task: True)
    paused = (UpdateState.PAUSED, f"update paused due to failure or early termination of task {failed[0]}")
    assert status(cluster, service) == paused
    cluster.change_leader()
    run(cluster, service, lambda task: True)
    assert status(cluster, service) == paused
    assert [task.spec.container.image for task in cluster.running(service.id)] == ["busybox"] * 2
    cluster.update(service.id, replace(wanted(4, UpdateConfig()), labels={"new": "spec"}))
    run(cluster, service, lambda task: False)
    assert status(cluster, service) == (UpdateState.COMPLETED, "update completed")
    assert not [task for task in cluster.running(service.id) if task.spec.container.image == "busybox"]


def test_resumed_update_does_not_count_old_failures(cluster: SmallCluster) -> None:
    service = start_update(cluster, 3, UpdateConfig(), AT_ONCE)
    cluster.report(first_running(cluster, service).id, TaskState.FAILED)
    assert status(cluster, service)[0] is UpdateState.PAUSED
    cluster.update(service.id, cluster.service(service.id).spec)
    run(cluster, service, lambda task: False)
    assert status(cluster, service)[0] is UpdateState.COMPLETED


def test_paused_update_can_be_resumed_during_the_restart_delay(cluster: SmallCluster) -> None:
    config = UpdateConfig(order=UpdateOrder.START_FIRST)
    service = start_update(cluster, 1, config, RestartPolicy())
    (failed,) = new_tasks(cluster, service)
    cluster.report(failed.id, TaskState.REJECTED)
    assert status(cluster, service)[0] is UpdateState.PAUSED
    cluster.update(service.id, wanted(1, config, RestartPolicy()))
    cluster.run_agents()
    cluster.wait(5)
    assert status(cluster, service)[0] is UpdateState.COMPLETED
    assert [task.spec.container.image for task in cluster.running(service.id)] == ["other"]


def test_update_ignores_earlier_failures_of_the_same_spec(cluster: SmallCluster) -> None:
    service = cluster.create(spec(1))
    cluster.run_agents()
    cluster.report(cluster.running(service.id)[0].id, TaskState.FAILED)
    cluster.update(service.id, spec(1, image="other"))
    cluster.run_agents()
    cluster.update(service.id, spec(1))
    cluster.run_agents()
    cluster.wait(5)
    assert status(cluster, service)[0] is UpdateState.COMPLETED
    assert [task.spec.container.image for task in cluster.running(service.id)] == ["busybox"]


def all_rejected(cluster: SmallCluster, replicas: int, config: UpdateConfig) -> Service:
    """Return a service whose image cannot be pulled, so that all its slots wait for a restart."""
    service = cluster.create(replace(spec(replicas, image="wrong"), update=config))
    for _ in range(2):
        for task in cluster.live(service.id):
            cluster.report(task.id, TaskState.REJECTED)
    assert not cluster.live(service.id)
    return service


@pytest.mark.parametrize("new_leader", [False, True])
def test_service_whose_tasks_all_wait_for_a_restart_can_be_updated(cluster: SmallCluster, new_leader: bool) -> None:
    service = all_rejected(cluster, 2, UpdateConfig())
    if new_leader:
        cluster.change_leader()
    cluster.update(service.id, wanted(2, UpdateConfig(), RestartPolicy()))
    assert status(cluster, service)[0] is UpdateState.UPDATING
    assert len(new_tasks(cluster, service)) == 2, "no task runs, so all tasks are replaced at the same time"
    cluster.run_agents()
    cluster.wait(10)
    assert status(cluster, service)[0] is UpdateState.COMPLETED


def test_update_of_tasks_that_wait_for_a_restart_can_fail(cluster: SmallCluster) -> None:
    service = all_rejected(cluster, 1, UpdateConfig())
    cluster.update(service.id, wanted(1, UpdateConfig(), RestartPolicy()))
    (task,) = new_tasks(cluster, service)
    cluster.report(task.id, TaskState.REJECTED)
    failed = f"update paused due to failure or early termination of task {task.id}"
    assert status(cluster, service) == (UpdateState.PAUSED, failed)


@pytest.mark.parametrize(
    ("restart", "end"),
    [
        (NEVER, TaskState.COMPLETE),
        (NEVER, TaskState.FAILED),
        (RestartPolicy(condition=RestartCondition.ON_FAILURE), TaskState.COMPLETE),
        (RestartPolicy(delay=0, max_attempts=1), TaskState.FAILED),
    ],
)
def test_ended_task_is_replaced_without_a_rolling_update(
    cluster: SmallCluster, restart: RestartPolicy, end: TaskState
) -> None:
    """If the new task also ends, there is no rollback."""
    config = UpdateConfig(failure_action=FailureAction.ROLLBACK)
    service = cluster.create(replace(spec(1, restart=restart), update=config))
    for image in ("busybox", "other"):
        for _ in range(3):
            cluster.run_agents()
            for task in cluster.running(service.id):
                cluster.report(task.id, end)
        assert not cluster.live(service.id)
        assert cluster.tasks(service.id)[-1].spec.container.image == image
        assert cluster.service(service.id).update_status is None
        if image == "busybox":
            cluster.update(service.id, wanted(1, config, restart))


@pytest.mark.parametrize("new_leader", [False, True])
def test_return_of_a_drained_node_starts_no_rolling_update(new_leader: bool) -> None:
    cluster = SmallCluster(nodes=1)
    everywhere = replace(spec(None, mode=ServiceMode.GLOBAL), update=UpdateConfig())
    service = cluster.create(everywhere)
    cluster.run_agents()
    active = cluster.node("node-0").spec
    cluster.put_node(replace(cluster.node("node-0"), spec=replace(active, availability=Availability.DRAIN)))
    cluster.run_agents()
    cluster.update(service.id, replace(everywhere, task=spec(image="other").task))
    cluster.put_node(replace(cluster.node("node-0"), spec=active))
    cluster.settle()
    if new_leader:
        cluster.change_leader()
        cluster.settle()
    assert len(new_tasks(cluster, service)) == 1
    assert cluster.service(service.id).update_status is None


@pytest.mark.parametrize("new_leader", [False, True])
def test_change_of_replicas_during_a_restart_starts_no_rolling_update(cluster: SmallCluster, new_leader: bool) -> None:
    service = start_update(cluster, 2, UpdateConfig(), AT_ONCE)
    run(cluster, service, lambda task: False)
    cluster.report(cluster.running(service.id)[0].id, TaskState.FAILED)
    cluster.update(service.id, wanted(3, UpdateConfig(), AT_ONCE))
    cluster.run_agents()
    cluster.report(cluster.running(service.id)[0].id, TaskState.FAILED)
    if new_leader:
        cluster.change_leader()
    cluster.run_agents()
    cluster.wait(60)
    assert cluster.service(service.id).update_status is None


@pytest.mark.parametrize("new_leader", [False, True])
def test_pause_of_a_start_first_update_leaves_one_task_per_slot(cluster: SmallCluster, new_leader: bool) -> None:
    service = start_update(cluster, 2, UpdateConfig(order=UpdateOrder.START_FIRST, parallelism=2))
    failed, other = new_tasks(cluster, service)
    cluster.report(failed.id, TaskState.FAILED)
    assert status(cluster, service)[0] is UpdateState.PAUSED
    if new_leader:
        cluster.change_leader()
    cluster.run_agents()
    cluster.wait(60)
    assert status(cluster, service)[0] is UpdateState.PAUSED
    assert sorted(task.spec.container.image for task in cluster.running(service.id)) == ["busybox", "other"]
    assert other.id in {task.id for task in cluster.running(service.id)}


def test_UPD_05_update_can_continue_after_failures(cluster: SmallCluster) -> None:
    service = start_update(cluster, 4, UpdateConfig(failure_action=FailureAction.CONTINUE))
    failed = run(cluster, service, lambda task: True)
    assert len(failed) == 4
    assert status(cluster, service) == (UpdateState.COMPLETED, "update completed")


@pytest.mark.parametrize(("failing", "ends"), [(1, UpdateState.COMPLETED), (2, UpdateState.PAUSED)])
def test_UPD_06_update_fails_above_the_maximum_failure_ratio(
    cluster: SmallCluster, failing: int, ends: UpdateState
) -> None:
    service = start_update(cluster, 4, UpdateConfig(max_failure_ratio=0.25))
    run(cluster, service, lambda task: task.slot <= failing)
    assert status(cluster, service)[0] is ends


@pytest.mark.parametrize(("after", "ends"), [(4, UpdateState.PAUSED), (6, UpdateState.COMPLETED)])
@pytest.mark.parametrize("led_by", ["the same leader", "a new leader"])
def test_UPD_06_failure_after_the_monitoring_period_does_not_count(
    cluster: SmallCluster, after: int, ends: UpdateState, led_by: str
) -> None:
    service = start_update(cluster, 2, UpdateConfig(parallelism=1, delay=5 * SECOND, monitor=5 * SECOND))
    cluster.run_agents()
    (first,) = new_tasks(cluster, service)
    cluster.wait(after)
    cluster.run_agents()
    if led_by == "a new leader":
        cluster.change_leader()
    cluster.report(first.id, TaskState.FAILED)
    run(cluster, service, lambda task: False)
    assert status(cluster, service)[0] is ends


def complete(cluster: SmallCluster, service: Service) -> UpdateState:
    """End the service's next task with exit code 0, and return the state in which the update ends."""
    (task,) = cluster.live(service.id)
    cluster.report(task.id, TaskState.COMPLETE)
    cluster.wait(10)
    return state_of(cluster.service(service.id))


@pytest.mark.parametrize(("is_awaited", "ends"), [(False, UpdateState.PAUSED), (True, UpdateState.COMPLETED)])
def test_UPD_06_exit_code_0_is_no_failure_if_a_service_waits_for_it(
    cluster: SmallCluster, is_awaited: bool, ends: UpdateState
) -> None:
    condition = (
        DependencyCondition.SERVICE_COMPLETED_SUCCESSFULLY if is_awaited else DependencyCondition.SERVICE_STARTED
    )
    cluster.create(replace(spec(name="api"), depends_on=(ServiceDependency("web", condition),)))
    service = start_update(cluster, 1, UpdateConfig())
    first_running(cluster, service)
    assert complete(cluster, service) is ends


def test_UPD_06_service_that_runs_once_can_be_updated_and_rolled_back(cluster: SmallCluster) -> None:
    service = cluster.create(spec(restart=NEVER))
    cluster.run_agents()
    cluster.report(cluster.running(service.id)[0].id, TaskState.COMPLETE)
    assert complete(cluster, cluster.update(service.id, wanted(1, UpdateConfig()))) is UpdateState.UNKNOWN  # no rollout
    assert complete(cluster, cluster.roll_back(service.id)) is UpdateState.ROLLBACK_COMPLETED


def test_UPD_06_loss_of_a_node_does_not_count_as_a_failure(cluster: SmallCluster) -> None:
    service = start_update(cluster, 3, UpdateConfig(), AT_ONCE)
    cluster.run_agents()
    task = new_tasks(cluster, service)[0]
    node = cluster.node(task.node_id)
    cluster.put_node(replace(node, status=replace(node.status, state=NodeState.DOWN)))
    for _ in range(30):
        cluster.run_agents(without=[node.id])
        cluster.wait(1)
    assert status(cluster, service)[0] is UpdateState.COMPLETED


def test_UPD_07_rollback_restores_the_previous_spec(cluster: SmallCluster) -> None:
    service = start_update(cluster, 3, UpdateConfig(failure_action=FailureAction.ROLLBACK))
    former = service.previous_spec
    failed = first_running(cluster, service)
    cluster.report(failed.id, TaskState.FAILED)
    assert status(cluster, service) == (
        UpdateState.ROLLBACK_STARTED,
        f"update rolled back due to failure or early termination of task {failed.id}",
    )
    run(cluster, service, lambda task: False)
    cause = f"update rolled back due to failure or early termination of task {failed.id}"
    assert status(cluster, service) == (UpdateState.ROLLBACK_COMPLETED, f"rollback completed: {cause}")
    now = cluster.service(service.id)
    assert (now.spec, now.changed_by) == (former, "the cluster")
    assert now.previous_spec is None
    assert [task.spec.container.image for task in cluster.running(service.id)] == ["busybox"] * 3


def test_rollback_completes_only_after_failed_slots_run_again(cluster: SmallCluster) -> None:
    service = start_update(cluster, 2, UpdateConfig(failure_action=FailureAction.ROLLBACK))
    failed = first_running(cluster, service)
    cluster.report(failed.id, TaskState.FAILED)
    cluster.wait(60)
    assert status(cluster, service)[0] is UpdateState.ROLLBACK_STARTED
    cluster.change_leader()
    cluster.wait(60)
    assert status(cluster, service)[0] is UpdateState.ROLLBACK_STARTED
    cluster.run_agents()
    cluster.wait(5)
    assert status(cluster, service)[0] is UpdateState.ROLLBACK_COMPLETED
    assert len(cluster.running(service.id)) == 2


def test_rollback_completes_only_after_old_tasks_have_stopped(cluster: SmallCluster) -> None:
    service = start_update(cluster, 1, UpdateConfig(failure_action=FailureAction.ROLLBACK), RestartPolicy())
    (stopping,) = cluster.running(service.id)
    (rejected,) = new_tasks(cluster, service)
    cluster.report(rejected.id, TaskState.REJECTED)
    assert status(cluster, service)[0] is UpdateState.ROLLBACK_STARTED
    cluster.report(stopping.id, TaskState.SHUTDOWN)
    assert status(cluster, service)[0] is UpdateState.ROLLBACK_STARTED
    cluster.run_agents()
    cluster.wait(5)
    assert status(cluster, service)[0] is UpdateState.ROLLBACK_COMPLETED
    assert len(cluster.running(service.id)) == 1


def test_UPD_07_failed_rollback_is_paused_and_not_rolled_back(cluster: SmallCluster) -> None:
    service = start_update(cluster, 2, UpdateConfig(failure_action=FailureAction.ROLLBACK))
    cluster.report(first_running(cluster, service).id, TaskState.FAILED)
    cluster.run_agents()
    again = next(task for task in cluster.running(service.id) if task.spec_version == service.spec_version + 1)
    cluster.report(again.id, TaskState.FAILED)
    message = f"rollback paused due to failure or early termination of task {again.id}"
    assert status(cluster, service) == (UpdateState.ROLLBACK_PAUSED, message)
    run(cluster, service, lambda task: True)
    assert status(cluster, service) == (UpdateState.ROLLBACK_PAUSED, message)


def test_paused_rollback_needs_no_attention_once_its_tasks_keep_running(cluster: SmallCluster) -> None:
    service = start_update(cluster, 1, UpdateConfig(failure_action=FailureAction.ROLLBACK), RestartPolicy())
    cluster.run_agents()
    for _ in ("update", "rollback"):
        (task,) = cluster.running(service.id)
        cluster.report(task.id, TaskState.FAILED)
        cluster.run_agents()
    cluster.wait(10)
    cluster.run_agents()

    def shown() -> tuple[Phase, bool]:
        found = status_of(cluster.store, cluster.store.service(service.id), cluster.now)
        return found.phase, any(item.is_problem and item.code is Code.UPDATE for item in found.findings)

    assert shown() == (Phase.ROLLBACK_PAUSED, True)
    cluster.wait(30)
    assert shown() == (Phase.RUNNING, False)


def test_failed_update_without_a_previous_spec_is_paused(cluster: SmallCluster) -> None:
    config = UpdateConfig(failure_action=FailureAction.ROLLBACK)
    service = start_update(cluster, 2, config)
    cluster.write(lambda tx: tx.update(replace(cluster.service(service.id), previous_spec=None)))
    run(cluster, service, lambda task: True)
    assert status(cluster, service)[0] is UpdateState.PAUSED


def test_new_leader_whose_clock_is_behind_detects_failures(cluster: SmallCluster) -> None:
    service = start_update(cluster, 3, UpdateConfig())
    cluster.change_leader()
    cluster.now -= 3600 * SECOND
    failed = run(cluster, service, lambda task: True)
    assert status(cluster, service) == (
        UpdateState.PAUSED,
        f"update paused due to failure or early termination of task {failed[0]}",
    )


def test_rollback_completes_only_when_every_task_runs(cluster: SmallCluster) -> None:
    service = start_update(cluster, 2, UpdateConfig())
    run(cluster, service, lambda task: False)
    cluster.roll_back(service.id)
    cluster.update(service.id, replace(cluster.service(service.id).spec, replicas=3))
    cluster.run_agents()
    cluster.wait(60)
    cluster.roll_back(service.id)
    cluster.run_agents()
    cluster.wait(60)
    cluster.roll_back(service.id)
    assert status(cluster, service)[0] is UpdateState.ROLLBACK_STARTED
    cluster.wait(60)
    assert status(cluster, service)[0] is UpdateState.ROLLBACK_STARTED
    cluster.run_agents()
    cluster.wait(5)
    assert status(cluster, service) == (UpdateState.ROLLBACK_COMPLETED, "rollback completed")
    assert len(cluster.running(service.id)) == 3


def test_restart_policy_applies_to_tasks_that_fail_during_an_update(cluster: SmallCluster) -> None:
    config = UpdateConfig(failure_action=FailureAction.CONTINUE)
    service = start_update(cluster, 2, config, RestartPolicy(delay=SECOND))
    (new,) = new_tasks(cluster, service)
    cluster.run_agents_once()
    cluster.report(new.id, TaskState.FAILED)
    assert len(cluster.live(service.id)) == 2
    assert len(new_tasks(cluster, service)) == 1, "no other slot is updated before the failed slot runs"
    cluster.wait(1)
    cluster.run_agents()
    assert len(new_tasks(cluster, service)) == 2
