"""Releases in which a node makes new tasks fail."""

from dataclasses import replace
from itertools import pairwise

import pytest

from core.clock import SECOND
from core.model import (
    Placement,
    RestartCondition,
    RestartPolicy,
    ServiceMode,
    ServiceSpec,
    Shortage,
    Task,
    TaskState,
    TaskStatus,
    UpdateConfig,
    UpdateState,
)
from core.settings.releases import Cause, Revert, State
from manager.diagnosis import of_service
from tests.support.memory.releases import migration, server
from tests.support.memory.site import Site, app
from tests.support.memory.stage import make_node

FAILED_PULL = TaskStatus(state=TaskState.REJECTED, err="cannot pull")
FAILED_START = TaskStatus(state=TaskState.FAILED, err="cannot mount", start_failed=True)
CRASH = TaskStatus(state=TaskState.FAILED, err="task: non-zero exit (1)")
FULL_DISK = replace(CRASH, shortage=Shortage.DISK)
NO_MEMORY = replace(CRASH, shortage=Shortage.MEMORY)
KINDS = {
    "switch": lambda image: app("web", image, 2, port=8080),
    "start-first": lambda image: server("web", image, 2),
    "stop-first": lambda image: server("web", image, 2, update=UpdateConfig()),
}


class FaultySite(Site):
    """Has four nodes. The first `faulty` nodes that get a task of a new image end all such tasks with `failure`."""

    def __init__(self, failure: TaskStatus, faulty: int = 1, history: int = 5) -> None:
        super().__init__()
        self.put_node(make_node("node-2"))
        self.put_node(make_node("node-3"))
        self.write(lambda tx: tx.change(tx.cluster, spec=replace(tx.cluster.spec, task_history_limit=history)))
        self._failure = failure
        self._faulty = faulty
        self.failed_on: list[str] = []

    def _run_task(self, task: Task) -> None:
        is_new = task.spec.container.image.endswith(":2")
        is_faulty = task.node_id in self.failed_on or len(set(self.failed_on)) < self._faulty
        is_due = task.desired_state > TaskState.READY or self._failure.state is TaskState.REJECTED
        if is_new and is_faulty and is_due and task.desired_state < TaskState.SHUTDOWN:
            self.failed_on.append(task.node_id)
            self.report_status(task.node_id, task.id, replace(self._failure, timestamp=self.now))
        else:
            super()._run_task(task)


def with_task(spec: ServiceSpec, **fields: object) -> ServiceSpec:
    return replace(spec, task=replace(spec.task, **fields))


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("failure", [FAILED_PULL, FAILED_START, FULL_DISK, NO_MEMORY])
def test_good_release_succeeds_on_the_other_nodes(kind: str, failure: TaskStatus) -> None:
    site = FaultySite(failure)
    site.deploy(KINDS[kind]("web:1"))
    assert site.deploy(KINDS[kind]("web:2")).state == State.SUCCEEDED
    assert len(site.failed_on) == 1
    assert site.running_images("web") == ["web:2", "web:2"]
    assert not [item for item in of_service(site.store, site.named("web"), site.now) if item.is_problem]


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(("failure", "tries"), [(CRASH, 1), (FAILED_PULL, 2), (NO_MEMORY, 2), (FULL_DISK, 3)])
def test_bad_release_fails_after_few_tries_despite_new_leaders(kind: str, failure: TaskStatus, tries: int) -> None:
    site = FaultySite(failure, faulty=4, history=1)
    site.deploy(replace(KINDS[kind]("web:1"), replicas=1))
    site.send(replace(KINDS[kind]("web:2"), replicas=1))
    for _ in range(15):
        site.run(1)
        site.change_leader()
    assert site.images()["web"] == "web:1"
    release = site.finish(2)
    assert (release.state, release.cause.code) == (State.REVERTED, Cause.TASK_FAILED)
    assert len(site.failed_on) == tries
    assert all(one != following for one, following in pairwise(site.failed_on))


def test_stop_first_update_stops_no_task_while_a_retry_waits() -> None:
    site = FaultySite(replace(FAILED_PULL, shortage=Shortage.DISK), faulty=2)
    slow = RestartPolicy(delay=30 * SECOND)
    site.deploy(with_task(KINDS["stop-first"]("web:1"), restart=slow))
    site.send(with_task(KINDS["stop-first"]("web:2"), restart=slow))
    site.run(55)
    assert (len(site.failed_on), site.running_images("web")) == (2, ["web:1", "web:1"])
    assert site.finish(2).state == State.SUCCEEDED


@pytest.mark.parametrize("is_job", [False, True])
@pytest.mark.parametrize("failure", [FAILED_PULL, FAILED_START])
def test_migration_that_has_not_started_is_tried_elsewhere_without_restarts(failure: TaskStatus, is_job: bool) -> None:
    site = FaultySite(failure)
    site.deploy(migration("m:1", is_job=is_job), server("web", "web:1", after="migrate"))
    release = site.deploy(migration("m:2", is_job=is_job), server("web", "web:3", after="migrate"))
    assert (release.state, len(site.failed_on)) == (State.SUCCEEDED, 1)
    assert site.started.count(("migrate", "m:2")) == 1


@pytest.mark.parametrize(("retries", "runs"), [(False, 1), (True, 3)])
def test_migration_that_has_started_gets_no_further_run(retries: bool, runs: int) -> None:
    site = FaultySite(FULL_DISK, faulty=4)
    site.deploy(migration("m:1"), server("web", "web:1", after="migrate"))
    release = site.deploy(migration("m:2", retries=retries), server("web", "web:3", after="migrate"))
    site.run(20)
    assert (release.cause.code, len(set(site.failed_on)), len(site.failed_on)) == (Cause.ONE_SHOT_FAILED, runs, runs)
    assert release.cause.message.endswith("task: non-zero exit (1); its node lacked disk space")


def test_excused_try_is_none_of_a_migrations_three_attempts() -> None:
    site = FaultySite(FAILED_PULL, faulty=3)
    site.deploy(migration("m:1"), server("web", "web:1", after="migrate"))
    release = site.deploy(migration("m:2", retries=True), server("web", "web:3", after="migrate"))
    assert (release.state, len(site.failed_on)) == (State.SUCCEEDED, 3)


def test_renamed_service_is_tried_elsewhere() -> None:
    site = FaultySite(FAILED_PULL)
    site.deploy(app("web", "web:1", port=8080))
    assert site.deploy(app("site", "web:2", port=8080), prune=True).state == State.SUCCEEDED
    assert (len(site.failed_on), site.of_port()) == (1, ["web:2"])


@pytest.mark.parametrize(
    "change",
    [
        lambda spec: with_task(spec, placement=Placement(constraints=("node.id==node-0",))),
        lambda spec: with_task(spec, restart=RestartPolicy(RestartCondition.NONE)),
        lambda spec: replace(spec, mode=ServiceMode.GLOBAL, replicas=None),
    ],
    ids=["constraint", "no restarts", "global"],
)
def test_task_that_may_not_run_elsewhere_fails_its_release_at_once(change) -> None:
    site = FaultySite(FULL_DISK)
    site.deploy(change(server("web", "web:1")))
    assert site.deploy(change(server("web", "web:2"))).state == State.REVERTED
    assert len(site.failed_on) == 1


def test_UPD_06_policy_swarm_counts_each_failure() -> None:
    site = FaultySite(FULL_DISK)
    site.deploy(server("web", "web:1"))
    assert site.deploy(server("web", "web:2"), is_safe=False, revert=Revert.NEVER).state == State.FAILED


def test_UPD_06_update_without_a_release_counts_each_failure() -> None:
    site = FaultySite(FAILED_PULL)
    site.deploy(server("web", "web:1"))
    site.update(site.named("web").id, server("web", "web:2"))
    site.run(2)
    assert site.named("web").update_status.state is UpdateState.PAUSED
