"""What the orchestrator records about failures: a slot's streak, and the cause of a failed update."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import (
    FailureAction,
    Service,
    StatusCode,
    Task,
    TaskState,
    TaskStatus,
    UpdateConfig,
)
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.updating import status

ERROR = "task: non-zero exit (3)"


def crash(cluster: SmallCluster, service: Service, after: int = 1) -> Task:
    """Let the service's task run for `after` seconds and fail. Return the failed task."""
    cluster.wait(6)
    cluster.run_agents()
    (task,) = cluster.running(service.id)
    cluster.wait(after)
    started = task.status.timestamp
    ended = TaskStatus(
        started + after * SECOND, TaskState.FAILED, err=ERROR, started_at=started, code=StatusCode.EXITED
    )
    cluster.report_status(task.node_id, task.id, ended)
    return replace(task, status=ended)


def test_streak_outlives_deleted_tasks_and_leaders() -> None:
    cluster = SmallCluster(nodes=1, history=1)
    service = cluster.create(spec(1))
    first = crash(cluster, service)
    for _ in range(15):
        cluster.change_leader()
        last = crash(cluster, service)
    (task,) = cluster.live(service.id)
    assert len(cluster.tasks(service.id)) <= 2
    assert (task.failures.count, task.failures.since, task.failures.last) == (16, first.status.timestamp, last.status)


def test_streak_ends_with_a_long_run_or_another_spec() -> None:
    cluster = SmallCluster(nodes=1)
    service = cluster.create(spec(1))
    counts = []
    for after in (1, 599, 600, 1):
        crash(cluster, service, after)
        counts.append(cluster.live(service.id)[0].failures.count)
    assert counts == [1, 2, 1, 2]
    cluster.update(service.id, spec(1, image="other"))
    assert [task.failures for task in cluster.live(service.id)] == [None]


@pytest.mark.parametrize(
    ("action", "beginning"),
    [(FailureAction.PAUSE, "update paused"), (FailureAction.ROLLBACK, "rollback completed: update rolled back")],
)
def test_UPD_04_message_of_a_failed_update_names_the_cause(action: FailureAction, beginning: str) -> None:
    cluster = SmallCluster(nodes=1)
    service = cluster.create(spec(1))
    cluster.run_agents()
    cluster.update(service.id, replace(spec(1, image="other"), update=UpdateConfig(failure_action=action)))
    task = crash(cluster, service)
    cluster.run_agents()
    cluster.wait(10)
    assert status(cluster, service)[1] == f"{beginning} due to failure or early termination of task {task.id}: {ERROR}"
