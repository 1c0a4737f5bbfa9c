"""An old task with a connection pool makes way for a spare, so that the watch sees the pool's requests."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import ContainerStatus, Mount, MountType, Readiness, ReadyState, ServiceSpec, Task, TaskState
from core.model.traffic import RoutingStatus
from core.settings import updates
from core.settings.releases import ACTIVE, Cause, Pools, State
from manager.control.releases.progress import Judge
from manager.control.releases.steps import cancel_release
from manager.diagnosis.kills import of_kills
from manager.queries.clients import drain_timeout_of, has_given_up_clients
from manager.queries.tasks import is_live, is_wanted
from tests.support.memory.releases import migration, release_of
from tests.unit.manager.control.releases.site import PORT, Site, app
from tests.unit.manager.test_intersections import reserving, with_task

WEB = app("web", "web:1", host="shop.test")
OLD, NEW = app("api", "api:1"), app("api", "api:2")
MONITOR = 20


class PooledSite(Site):
    """A pool uses the first task of `api` until that stops."""

    def __init__(self, *specs: ServiceSpec) -> None:
        super().__init__()
        self.pooled_id = ""
        self.has_room = True
        self.spare_status: dict[str, object] = {}
        """What later tasks of the old version report instead of running."""
        self.deploy(*specs)
        self.pooled_id = self.serving("api")[0]

    def _run_task(self, task: Task) -> None:
        if task.id == self.pooled_id:
            has_pool = has_given_up_clients(self.store, task)
            status = replace(task.status, has_pool=has_pool, has_room_for_spare=self.has_room)
            super().report_status(task.node_id, task.id, status)
        super()._run_task(task)

    def report_status(self, node_id, task_id, status) -> None:
        task = self.task(task_id)
        if task.spec.container.image == "api:1" and is_wanted(task) and self.spare_status:
            status = replace(status, timestamp=1, **self.spare_status)
        super().report_status(node_id, task_id, status)

    def has_moved(self) -> bool:
        return self.task(self.pooled_id).status.state is not TaskState.RUNNING

    def has_ended(self) -> bool:
        return release_of(self, 2).state not in ACTIVE

    def live_tasks(self) -> list[Task]:
        return list(filter(is_live, self.store.tasks_of_service(self.named("api").id)))

    def pools(self) -> Pools | None:
        return Judge(self.store, release_of(self, 2), RoutingStatus(), self.now).verdicts()["api"].pools

    def seconds_until(self, condition: Callable[[], bool], errors: int = 0) -> int:
        """Send requests until the condition holds. Return the simulated time."""
        for seconds in range(300):
            if condition():
                return seconds
            self.request("web", 20, errors=errors)
        raise AssertionError("the condition never holds")


def test_one_watch_counts_from_the_move_of_the_pool():
    site = PooledSite(WEB, OLD)
    site.send(WEB, NEW)
    site.seconds_until(lambda: site.pools() is Pools.OLD)
    assert site.seconds_until(site.has_moved) < MONITOR / 4
    site.run(MONITOR - 1)
    assert site.pools() is Pools.NEW
    assert not release_of(site, 2).watch.is_over
    assert (site.running_images("api"), site.of_name("api")) == (["api:1", "api:2"], ["api:2"])
    assert site.seconds_until(site.has_ended) < MONITOR / 4
    assert (release_of(site, 2).state, site.running_images("api")) == (State.SUCCEEDED, ["api:2"])


@pytest.mark.parametrize("changes_leader", [False, True])
def test_errors_after_the_move_switch_to_the_spare_before_the_release_prunes(changes_leader: bool):
    site = PooledSite(WEB, OLD, app("cache", "cache:1"))
    site.send(WEB, NEW, prune=True)
    site.seconds_until(site.has_moved)
    started = list(site.started)
    if changes_leader:
        site.change_leader()
    site.seconds_until(lambda: release_of(site, 2).cause is not None, errors=20)
    site.wait(0.1)
    assert site.of_name("api") == ["api:1"]
    assert len(site.live_tasks()) == 1
    release = site.finish(2)
    assert (release.state, release.cause.code) == (State.REVERTED, Cause.ERRORS)
    assert site.started == started


def test_only_tasks_with_pools_are_replaced():
    site = PooledSite(WEB, app("api", "api:1", 3))
    site.deploy(WEB, app("api", "api:2", 3))
    assert site.started.count(("api", "api:1")) == 4


def test_stack_without_routes_keeps_its_old_task():
    site = PooledSite(OLD)
    site.deploy(NEW)
    assert site.started == [("api", "api:1"), ("api", "api:2")]


def test_old_task_stays_until_its_old_clients_have_switched():
    site = PooledSite(WEB, OLD)
    site.send(app("web", "slow:60", host="shop.test"), NEW)
    site.seconds_until(site.has_moved)
    assert site.of_route() == ["slow:60"]
    assert site.named("api").trial.pools.drain_from == site.named("web").trial.step_started_at + MONITOR * SECOND
    assert site.running_images("api") == ["api:1", "api:2"]


def with_folder(spec: ServiceSpec) -> ServiceSpec:
    return with_task(spec, container=replace(spec.task.container, mounts=(Mount(MountType.BIND, "/srv", "/srv"),)))


@pytest.mark.parametrize("errors", [0, 20])
@pytest.mark.parametrize("obstacle", ["reservation", "memory", "folder", "crash", "slow start"])
def test_without_a_spare_the_old_task_stays_for_the_monitor_period(obstacle: str, errors: int):
    change = {"reservation": lambda spec: reserving(spec, 3), "folder": with_folder}.get(obstacle, lambda spec: spec)
    site = PooledSite(WEB, change(OLD))
    site.has_room = obstacle != "memory"
    if state := {"crash": TaskState.FAILED, "slow start": TaskState.STARTING}.get(obstacle):
        site.spare_status = {"state": state}
    site.send(WEB, change(NEW))
    assert MONITOR <= site.seconds_until(site.has_moved) < MONITOR + 5
    assert site.started.count(("api", "api:1")) == (2 if state else 1)
    assert len(site.live_tasks()) == 1
    site.spare_status = {}
    site.seconds_until(site.has_ended, errors)
    expected = (State.REVERTED, ["api:1"]) if errors else (State.SUCCEEDED, ["api:2"])
    assert (release_of(site, 2).state, site.of_name("api")) == expected


def test_new_leader_does_not_start_the_spare_for_which_there_was_no_memory():
    site = PooledSite(WEB, OLD)
    site.has_room = False
    site.send(WEB, NEW)
    site.seconds_until(site.has_moved)
    site.change_leader()
    assert site.finish(2).state == State.SUCCEEDED
    assert site.started.count(("api", "api:1")) == 1


def test_spare_that_the_migration_has_broken_does_not_fail_a_long_watch():
    site = PooledSite(WEB, OLD)
    readiness = Readiness(ReadyState.SERVER_ERROR, PORT, http_status=500)
    site.spare_status = {"state": TaskState.STARTING, "readiness": readiness}
    assert site.deploy(WEB, replace(NEW, update=replace(NEW.update, monitor=120 * SECOND))).state == State.SUCCEEDED


def test_revert_before_the_move_keeps_the_old_task_and_removes_its_spare():
    site = PooledSite(WEB, app("api", "slow:10"))
    site.send(WEB, NEW)
    site.seconds_until(lambda: len(site.live_tasks()) == 3)
    site.write(lambda tx: cancel_release(tx, "shop", "ann"))
    assert site.finish(2).state == State.REVERTED
    assert [task.id for task in site.live_tasks()] == [site.pooled_id]


def test_early_stop_shortens_no_request_and_a_long_one_is_no_lack_of_progress():
    site = PooledSite(WEB, OLD)
    site.send(WEB, app("api", "api:2", labels={updates.DRAIN_TIMEOUT: "15m"}))
    site.seconds_until(lambda: len(site.live_tasks()) == 3)
    site.keeps_running.add(site.pooled_id)
    site.run(800)
    task = site.task(site.pooled_id)
    switched_at = site.named("api").trial.step_started_at
    assert task.meta.updated_at + drain_timeout_of(site.store, task) == switched_at + (MONITOR + 900) * SECOND
    assert site.pools() is Pools.OLD
    assert site.finish(2).state == State.SUCCEEDED


@pytest.mark.parametrize(("errors", "state", "image"), [(0, State.SUCCEEDED, "api:2"), (20, State.REVERTED, "api:1")])
def test_second_watch_of_version_0_5_ends_with_a_verdict(errors: int, state: State, image: str):
    site = PooledSite(WEB, OLD)
    site.keeps_running.add(site.pooled_id)
    site.send(WEB, NEW)
    site.seconds_until(lambda: site.named("api").trial is None)
    release = release_of(site, 2)
    site.write(lambda tx: tx.change(release, watch=replace(release.watch, is_over=False, repeated_at=site.now)))
    site.keeps_running.clear()
    site.change_leader()
    site.seconds_until(site.has_ended, errors)
    assert (release_of(site, 2).state, site.of_name("api")) == (state, [image])


def test_failed_release_just_after_a_rename_leaves_the_route_its_tasks():
    site = PooledSite(app("web", "slow:3", host="shop.test", port=8080), app("api", "api:1"))
    renamed = app("site", "web:2", host="shop.test", port=8080)
    site.send(renamed, app("api", "api:2"), prune=True)
    while site.named("web") is not None:
        site.run(1)
    site.run(5)
    site.seen.clear()
    assert site.deploy(renamed, app("api", "fails:0"), prune=True).state == State.REVERTED
    assert all(of_route and of_port for of_route, of_port in site.seen)
    assert site.of_route() == ["web:2"]


@pytest.mark.parametrize("migrations", [(), (migration("m:1"), app("mail", "mail:1", after="migrate"))])
def test_stack_with_a_database_gets_a_spare_only_if_it_has_a_migration(migrations):
    others = (WEB, with_folder(app("db", "db:1")), *migrations)
    site = PooledSite(*others, OLD)
    assert site.deploy(*others, NEW).state == State.SUCCEEDED
    assert site.started.count(("api", "api:1")) == (2 if migrations else 1)


def test_clean_stop_of_the_spare_does_not_hide_a_kill():
    site = PooledSite(WEB, OLD)
    site.deploy(WEB, NEW)
    stopped = [task for task in site.tasks(site.named("api").id) if not is_live(task)]
    assert len(stopped) == 2
    for task in stopped:
        killed_after = 10 * SECOND * (task.id == site.pooled_id)
        status = replace(task.status, container=ContainerStatus("c", killed_after=killed_after), timestamp=site.now)
        site.write(lambda tx, task=task, status=status: tx.change(tx.task(task.id), status=status))
    assert "was killed after 10s" in "".join(item.message for item in of_kills(site.store, site.named("api"), site.now))
