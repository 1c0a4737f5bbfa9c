"""When a release fails, and what its revert restores."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import FailureAction, NetworkSpec, Readiness, ReadyState, SecretSpec, TaskState, UpdateState
from core.settings.labels import STACK
from core.settings.releases import NO_LIMIT, Cause, Revert, Spared, State
from manager.diagnosis import of_service
from manager.finding import Severity
from manager.releases.steps import cancel_release
from tests.support.memory.releases import SAFE_UPDATE, migration, release_of, server
from tests.support.memory.shop import Shop


def spared(release) -> dict[str, str]:
    return {member.name: member.spared for member in release.services if member.spared}


@pytest.mark.parametrize("changes_leader", [False, True])
def test_crash_in_the_monitor_period_reverts_all_services(changes_leader: bool) -> None:
    shop = Shop(changes_leader=changes_leader)
    shop.write(lambda tx: tx.change(tx.cluster, spec=replace(tx.cluster.spec, task_history_limit=1)))
    shop.deploy(server("web", "web:1"), server("worker", "worker:1"), server("old", "old:1"))
    release = shop.deploy(server("web", "fails:10"), server("worker", "worker:2"), server("new", "new:1"), prune=True)
    assert (release.state, release.cause.code, release.cause.service) == (State.REVERTED, Cause.TASK_FAILED, "web")
    assert shop.images() == {"web": "web:1", "worker": "worker:1", "old": "old:1"}
    assert shop.started.count(("web", "fails:10")) == 1
    assert all(shop.serving(name) for name in shop.images())
    assert shop.task(release.cause.task_id).status.state is TaskState.FAILED, "its log must remain"
    assert shop.named("web").changed_by == "the cluster (revert of release 2)"


@pytest.mark.parametrize("changes_leader", [False, True])
@pytest.mark.parametrize(("retries", "attempts"), [(False, 1), (True, 3)])
@pytest.mark.parametrize("is_job", [False, True])
def test_failed_migration_changes_no_dependent(
    is_job: bool, retries: bool, attempts: int, changes_leader: bool
) -> None:
    shop = Shop(changes_leader=changes_leader)
    shop.deploy(migration("m:1", is_job=is_job), server("web", "web:1", after="migrate"))
    old, bad = shop.serving("web"), migration("fails:2", retries=retries, is_job=is_job)
    for number in (1, 2):  # the same files run it again
        release = shop.deploy(bad, server("web", "web:2", after="migrate"))
        shop.run(12)
        assert (release.state, release.cause.code) == (State.REVERTED, Cause.ONE_SHOT_FAILED)
        assert spared(release) == {"migrate": Spared.ONE_SHOT}
        assert shop.started[2:] == [("migrate", "fails:2")] * attempts * number
        assert shop.serving("web") == old
    messages = [finding.message for finding in of_service(shop.store, shop.named("migrate"), shop.now)]
    assert "migrate has not completed, and gets no further task because release 3 has ended" in messages


@pytest.mark.parametrize("changes_leader", [False, True])
@pytest.mark.parametrize("is_release", [False, True])
def test_migration_that_succeeds_at_its_second_try_leaves_no_error(is_release: bool, changes_leader: bool) -> None:
    shop = Shop(changes_leader=changes_leader)
    shop.deploy(migration("m:1", retries=True), server("web", "web:1", after="migrate"))
    shop.update(shop.named("migrate").id, migration("m:99", retries=True))  # a rolling update replaces this task
    shop.run(8)
    if is_release:
        shop.send(migration("m:9", retries=True), server("web", "web:2", after="migrate"))
    else:
        shop.update(shop.named("migrate").id, migration("m:9", retries=True))
    shop.run(3)
    (first_try,) = shop.serving("migrate")
    shop.report(first_try, TaskState.FAILED, 1)
    shop.run(60)
    assert release_of(shop, 1 + is_release).state == State.SUCCEEDED
    assert shop.started.count(("migrate", "m:9")) == 2
    assert shop.named("migrate").update_status.state is UpdateState.COMPLETED
    assert {finding.severity for finding in of_service(shop.store, shop.named("migrate"), shop.now)} == {Severity.NOTE}


def test_task_that_never_starts_is_reverted_after_ten_minutes_and_the_old_task_stays() -> None:
    shop = Shop()
    shop.deploy(server("web", "web:1"))
    old = shop.serving("web")
    shop.send(server("web", "slow:9999"))
    shop.run(2)
    shop.wait(590)
    assert release_of(shop, 2).state == State.RUNNING
    release = shop.finish(2, 40)
    assert (release.state, release.cause.code, release.cause.service) == (State.REVERTED, Cause.NO_PROGRESS, "web")
    assert shop.serving("web") == old


def test_task_that_listens_at_a_wrong_address_is_reverted_after_a_minute() -> None:
    shop = Shop()
    shop.deploy(server("web", "web:1"))
    shop.send(server("web", "slow:9999"))
    shop.run(2)
    task = shop.tasks(shop.named("web").id)[-1]
    readiness = Readiness(ReadyState.WRONG_ADDRESS, 80, "127.0.0.1")
    shop.report_status(task.node_id, task.id, replace(task.status, readiness=readiness, err="not ready"))
    shop.run(58)
    assert release_of(shop, 2).state == State.RUNNING
    release = shop.finish(2, 10)
    assert (release.state, release.cause.code, release.cause.task_id) == (State.REVERTED, Cause.NOT_READY, task.id)


def test_deadline_ends_a_release_but_not_in_the_first_minute_of_a_leader() -> None:
    shop = Shop()
    shop.deploy(server("web", "web:1"))
    shop.wait(60)
    shop.send(server("web", "slow:9999"), timeout=30 * SECOND)
    shop.run(29)
    shop.change_leader()
    shop.run(58)
    assert release_of(shop, 2).state == State.RUNNING
    assert shop.finish(2, 5).cause.code == Cause.DEADLINE


@pytest.mark.parametrize(
    ("spec", "timeout"), [(migration("m:9999", is_job=True), 0), (server("x", "slow:9999"), NO_LIMIT)]
)
def test_running_one_shot_and_no_limit_outlast_ten_minutes(spec, timeout: int) -> None:
    shop = Shop()
    shop.send(spec, timeout=timeout)
    shop.run(2)
    shop.wait(700)
    assert release_of(shop, 1).state == State.RUNNING


def test_first_release_retries_for_a_minute_and_is_left_alone() -> None:
    shop = Shop()
    shop.send(migration("fails:1", retries=True), server("db", "db:1"), server("web", "web:1", after="migrate"))
    shop.run(55)
    assert release_of(shop, 1).state == State.RUNNING
    release = shop.finish(1, 15)
    assert (release.state, release.cause.code) == (State.FAILED, Cause.ONE_SHOT_FAILED)
    assert set(spared(release).values()) == {Spared.FIRST_RELEASE}
    assert shop.serving("db")
    assert (
        shop.deploy(migration("m:1"), server("db", "db:1"), server("web", "web:2", after="migrate")).state
        == "succeeded"
    )
    assert [image for name, image in shop.started if name == "web"] == ["web:2"]


def test_forced_revert_of_a_first_release_removes_its_objects() -> None:
    shop, labels = Shop(), {STACK: "shop"}
    objects = {"networks": (NetworkSpec("shop_net", labels),), "secrets": (SecretSpec("key", labels, b"1"),)}
    release = shop.deploy(migration("fails:1", is_job=True), server("db", "db:1"), revert=Revert.ALWAYS, **objects)
    assert release.state == State.REVERTED
    assert (shop.images(), list(shop.store.secrets()), shop.store.network_by_name("shop_net")) == ({}, [], None)


def test_without_a_revert_the_changes_stay_and_the_next_release_inherits_the_good_state() -> None:
    shop = Shop()
    shop.deploy(server("web", "web:1"), server("api", "api:1"))
    assert shop.deploy(server("web", "fails:1"), server("api", "api:2"), revert=Revert.NEVER).state == State.FAILED
    assert shop.images() == {"web": "fails:1", "api": "api:2"}
    assert shop.deploy(server("web", "fails:2"), server("api", "api:2")).state == State.REVERTED
    assert shop.images() == {"web": "web:1", "api": "api:1"}


@pytest.mark.parametrize(
    ("revert", "state", "image"), [(Revert.DEFAULT, State.FAILED, "fails:1"), (Revert.ALWAYS, State.REVERTED, "web:1")]
)
def test_explicit_pause_is_reverted_only_on_request(revert: Revert, state: State, image: str) -> None:
    shop = Shop()
    shop.deploy(server("web", "web:1"))
    assert shop.deploy(server("web", "fails:1"), keep_paused=("web",), revert=revert).state == state
    assert shop.images() == {"web": image}


def test_automatic_rollback_of_one_service_reverts_the_others() -> None:
    shop, update = Shop(), replace(SAFE_UPDATE, failure_action=FailureAction.ROLLBACK)
    shop.deploy(server("web", "web:1", update=update), server("api", "api:1"))
    release = shop.deploy(server("web", "fails:1", update=update), server("api", "api:2"))
    assert (release.state, release.cause.code) == (State.REVERTED, Cause.TASK_FAILED)
    assert shop.task(release.cause.task_id).spec.container.image == "fails:1"
    assert shop.images() == {"web": "web:1", "api": "api:1"}


def test_revert_that_fails_too_ends_the_release() -> None:
    shop = Shop()
    shop.deploy(server("web", "fails:40", rollback=replace(SAFE_UPDATE, monitor=60 * SECOND)))
    release = shop.deploy(server("web", "fails:1"))
    assert (release.state, release.revert_cause.code) == (State.FAILED, Cause.TASK_FAILED)
    shop.run(8)
    assert shop.started[-2:] == [("web", "fails:40")] * 2, "restarts continue"


def test_service_that_had_run_to_completion_is_not_run_by_a_revert() -> None:
    shop = Shop()
    shop.deploy(migration("m:1", "assets"), server("web", "web:1"))
    release = shop.deploy(migration("m:2", "assets"), server("web", "fails:5"))
    assert (release.state, spared(release)) == (State.REVERTED, {"assets": Spared.ONE_SHOT})
    assert shop.started.count(("assets", "m:1")) == 1


@pytest.mark.parametrize("is_job", [False, True])
def test_cancel_stops_a_hanging_migration_and_reverts(is_job: bool) -> None:
    shop = Shop()

    def stack(version: int, image: str):
        return (
            migration(image, retries=True, is_job=is_job),
            server("api", f"api:{version}"),
            server("web", f"web:{version}", after="migrate"),
        )

    shop.deploy(*stack(1, "m:1"))
    shop.send(*stack(2, "m:9999"), revert=Revert.NEVER)
    shop.run(3)
    shop.write(lambda tx: cancel_release(tx, "shop", "ann"))
    release = shop.finish(2)
    shop.run(10)
    assert (release.state, release.cause.code) == (State.REVERTED, Cause.CANCELLED)
    assert shop.images() == {"migrate": "m:9999", "api": "api:1", "web": "web:1"}
    assert (shop.serving("migrate"), shop.started.count(("migrate", "m:9999"))) == ([], 1)
