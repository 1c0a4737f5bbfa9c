"""A connection pool stays with the old task during the watch, so the watch is repeated after that task's stop."""

from dataclasses import replace

import pytest

from core.model import TaskState
from core.settings.releases import Cause, State
from tests.support.memory.releases import release_of
from tests.unit.manager.control.releases.site import Site, app

WEB = app("web", "web:1", host="shop.test")


class PooledSite(Site):
    def report_status(self, node_id, task_id, status) -> None:
        if status.state is TaskState.SHUTDOWN:
            status = replace(status, container=replace(status.container, had_clients=True))
        super().report_status(node_id, task_id, status)


def after_first_watch(site: Site) -> Site:
    site.deploy(WEB, app("api", "api:1"), app("cache", "cache:1"))
    site.keeps_running.update(site.serving("api"))
    site.send(WEB, app("api", "api:2"), prune=True)
    while not release_of(site, 2).watch.is_over:
        site.request("web", 20)
    site.keeps_running.clear()
    return site


@pytest.mark.parametrize("changes_leader", [False, True])
def test_errors_after_the_pool_has_moved_revert_the_release_before_it_prunes(changes_leader: bool):
    site = after_first_watch(PooledSite())
    site.run(3)
    assert site.running_images("api") == ["api:2"]
    if changes_leader:
        site.change_leader()
    for _ in range(15):
        site.request("web", 20, errors=20)
    release = site.finish(2)
    assert (release.state, release.cause.code) == (State.REVERTED, Cause.ERRORS)
    assert site.of_name("api") == ["api:1"]
    assert site.started.count(("cache", "cache:1")) == 1


@pytest.mark.parametrize(("kind", "state"), [(Site, State.SUCCEEDED), (PooledSite, State.RUNNING)])
def test_only_a_pool_costs_a_second_watch(kind: type[Site], state: State):
    site = after_first_watch(kind())
    site.run(8)
    assert release_of(site, 2).state == state
    site.run(20)
    assert release_of(site, 2).state == State.SUCCEEDED
    assert site.named("cache") is None


def test_watch_is_not_repeated_after_a_user_has_changed_the_service():
    site = after_first_watch(PooledSite())
    site.update(site.named("api").id, replace(app("api", "api:3"), labels=site.named("api").spec.labels))
    assert not site.finish(2).watch.repeated_at


def test_failed_release_just_after_a_rename_leaves_the_route_its_tasks():
    site = PooledSite()
    site.deploy(app("web", "slow:3", host="shop.test", port=8080), app("api", "api:1"))
    renamed = app("site", "web:2", host="shop.test", port=8080)
    site.send(renamed, app("api", "api:2"), prune=True)
    while site.named("web") is not None:
        site.run(1)
    site.run(5)
    site.seen.clear()
    assert site.deploy(renamed, app("api", "fails:0"), prune=True).state == State.REVERTED
    assert all(of_route and of_port for of_route, of_port in site.seen)
    assert site.of_route() == ["web:2"]
