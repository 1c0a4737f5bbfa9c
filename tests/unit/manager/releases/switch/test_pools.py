"""An old task with a pool stops after the monitor period, so that a second watch sees the pool's requests."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import ContainerStatus, PoolMove, ServiceSpec, Task, TaskState
from core.model.traffic import RoutingStatus
from core.settings import updates
from core.settings.releases import ACTIVE, Cause, Pools, State
from manager.diagnosis.kills import of_kills
from manager.releases.judge.release import Judge
from manager.rules.clients import drain_timeout_of, has_given_up_clients
from manager.rules.tasks import is_live, new_task, without_trial
from tests.support.memory.releases import release_of
from tests.support.memory.site import Site, app

WEB = app("web", "web:1", host="shop.test")
OLD, NEW = app("api", "api:1"), app("api", "api:2")
MONITOR = 20


class PooledSite(Site):
    """A pool uses the first task of `api` until that stops."""

    def __init__(self, *specs: ServiceSpec) -> None:
        super().__init__()
        self.pooled_id = ""
        self.deploy(*specs)
        self.pooled_id = self.serving("api")[0]

    def _run_task(self, task: Task) -> None:
        if task.id == self.pooled_id:
            has_pool = has_given_up_clients(self.store, task)
            status = replace(task.status, has_pool=has_pool)
            super().report_status(task.node_id, task.id, status)
        super()._run_task(task)

    def has_moved(self) -> bool:
        return self.task(self.pooled_id).status.state is not TaskState.RUNNING

    def has_ended(self) -> bool:
        return release_of(self, 2).state not in ACTIVE

    def live_tasks(self) -> list[Task]:
        return list(filter(is_live, self.store.tasks_of_service(self.named("api").id)))

    def pools(self) -> Pools | None:
        return Judge(self.store, release_of(self, 2), RoutingStatus(), self.now).standings()["api"].pools

    def seconds_until(self, condition: Callable[[], bool], errors: int = 0) -> int:
        """Send requests until the condition holds. Return the simulated time."""
        for seconds in range(300):
            if condition():
                return seconds
            self.request("web", 20, errors=errors)
        raise AssertionError("the condition never holds")


def test_second_watch_counts_from_the_move_of_the_pool():
    site = PooledSite(WEB, OLD)
    site.send(WEB, NEW)
    site.seconds_until(lambda: site.pools() is Pools.OLD)
    assert MONITOR - 2 <= site.seconds_until(site.has_moved) < MONITOR + 5
    site.run(MONITOR - 1)
    assert site.pools() is Pools.NEW
    assert not release_of(site, 2).watch.is_over
    assert (site.running_images("api"), site.of_name("api")) == (["api:2"], ["api:2"])
    assert site.seconds_until(site.has_ended) < MONITOR / 4
    assert (release_of(site, 2).state, site.running_images("api")) == (State.SUCCEEDED, ["api:2"])


@pytest.mark.parametrize("changes_leader", [False, True])
def test_errors_after_the_move_bring_the_old_version_back_before_the_release_prunes(changes_leader: bool):
    site = PooledSite(WEB, OLD, app("cache", "cache:1"))
    site.send(WEB, NEW, prune=True)
    site.seconds_until(site.has_moved)
    if changes_leader:
        site.change_leader()
    site.seconds_until(lambda: release_of(site, 2).cause is not None, errors=20)
    release = site.finish(2)
    assert (release.state, release.cause.code) == (State.REVERTED, Cause.ERRORS)
    assert (site.of_name("api"), len(site.live_tasks())) == (["api:1"], 1)
    assert site.named("cache") is not None


@pytest.mark.parametrize("changes_leader", [False, True])
def test_only_tasks_with_pools_stop_early_and_the_old_version_never_starts_after_the_new(changes_leader: bool):
    site = PooledSite(WEB, app("api", "api:1", 3))
    site.send(WEB, app("api", "api:2", 3))
    site.seconds_until(site.has_moved)
    if changes_leader:
        site.change_leader()
    site.run(5)
    assert site.running_images("api").count("api:1") == 2
    assert site.finish(2).state == State.SUCCEEDED
    assert site.started.count(("api", "api:1")) == 3


def test_stack_without_routes_keeps_its_old_task():
    site = PooledSite(OLD)
    site.deploy(NEW)
    assert site.started == [("api", "api:1"), ("api", "api:2")]


def test_old_task_stays_until_its_old_clients_have_switched():
    site = PooledSite(WEB, OLD)
    site.send(app("web", "slow:60", host="shop.test"), NEW)
    site.seconds_until(site.has_moved)
    assert site.of_route() == ["slow:60"]
    assert site.now >= site.named("web").trial.step_started_at + MONITOR * SECOND


@pytest.mark.parametrize(("errors", "image"), [(0, "api:2"), (20, "api:1")])
def test_second_old_task_that_version_0_6_has_started_does_not_stay(errors: int, image: str):
    site = PooledSite(WEB, OLD)
    site.send(WEB, NEW)
    site.seconds_until(lambda: site.pools() is Pools.OLD)
    service, old = site.named("api"), site.task(site.pooled_id)
    second = new_task(without_trial(service), old.slot, old.node_id, site.new_id, site.now, TaskState.RUNNING)
    site.write(lambda tx: tx.create(second))
    site.write(lambda tx: tx.change(service, trial=replace(service.trial, pools=PoolMove((old.id,)))))
    site.change_leader()
    site.seconds_until(site.has_ended, errors)
    assert site.running_images("api") == [image]


def test_long_request_of_a_pool_is_no_lack_of_progress():
    site = PooledSite(WEB, OLD)
    site.send(WEB, app("api", "api:2", labels={updates.DRAIN_TIMEOUT: "15m"}))
    site.seconds_until(lambda: site.pools() is Pools.OLD)
    site.keeps_running.add(site.pooled_id)
    site.run(800)
    assert drain_timeout_of(site.store, site.task(site.pooled_id)) == 900 * SECOND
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


def test_clean_stop_of_a_task_without_a_pool_does_not_hide_a_kill():
    site = PooledSite(WEB, app("api", "api:1", 2))
    site.deploy(WEB, app("api", "api:2", 2))
    stopped = [task for task in site.tasks(site.named("api").id) if not is_live(task)]
    assert len(stopped) == 2
    for task in stopped:
        killed_after = 10 * SECOND * (task.id == site.pooled_id)
        status = replace(task.status, container=ContainerStatus("c", killed_after=killed_after), timestamp=site.now)
        site.write(lambda tx, task=task, status=status: tx.change(tx.task(task.id), status=status))
    assert "was killed after 10s" in "".join(item.message for item in of_kills(site.store, site.named("api"), site.now))
