"""A release removes services last, and hands their routes and ports over."""

from dataclasses import replace

import pytest

from core.errors import ServiceRefused
from core.model import (
    Mount,
    MountType,
    PortConfig,
    PublishMode,
    ResourceRequirements,
    Resources,
    ServiceSpec,
    TaskState,
)
from core.settings.releases import Cause, State
from manager.diagnosis import of_service
from manager.releases.steps import cancel_release
from tests.support.memory.releases import migration, release_of
from tests.support.memory.site import Site, app

OLD = ["web:1"] * 2


def front(name: str, image: str, **fields) -> ServiceSpec:
    return app(name, image, 2, host="shop.test", port=8080, **fields)


@pytest.fixture
def site() -> Site:
    site = Site()
    site.deploy(front("web", "web:1"))
    site.seen.clear()
    return site


def user_services(site: Site) -> set[str]:
    return set(site.images()) - {"pyswarm-router"}


def test_renamed_service_takes_route_and_port_at_once_when_it_is_ready(site: Site):
    site.send(front("site", "slow:5"), prune=True)
    site.run(3)
    site.change_leader()
    site.run(10)
    assert site.running_images("web") == OLD
    for name in ("web", "site"):
        assert not any(item.is_problem for item in of_service(site.store, site.named(name), site.now))
    assert site.finish(2).state == State.SUCCEEDED
    assert site.seen == [(OLD, OLD), (["slow:5"] * 2,) * 2]
    assert (user_services(site), site.named("site").is_passive) == ({"site"}, False)


@pytest.mark.parametrize("image", ["fails:0", "fails:10"])
def test_first_failure_of_a_renamed_service_reverts_to_the_same_tasks(site: Site, image: str):
    old_tasks = site.serving("web")
    release = site.deploy(front("site", image), prune=True)
    assert (release.state, release.cause.code) == (State.REVERTED, Cause.TASK_FAILED)
    assert site.started.count(("site", image)) == 2
    assert (site.serving("web"), site.seen[-1], user_services(site)) == (old_tasks, (OLD, OLD), {"web"})


def test_existing_service_takes_the_port_of_a_removed_proxy():
    site = Site()
    site.deploy(front("proxy", "web:1"), app("app", "app:1"))
    site.seen.clear()
    assert site.deploy(app("app", "slow:3", host="shop.test", port=8080), prune=True).state == State.SUCCEEDED
    assert site.seen == [(OLD, OLD), (["slow:3"],) * 2]


def test_return_to_the_old_name_during_the_watch_serves_all_the_time(site: Site):
    site.send(front("site", "web:2"), prune=True)
    site.run(5)
    assert site.deploy(front("web", "web:1"), prune=True).state == State.SUCCEEDED
    assert site.seen == [(OLD, OLD), (["web:2"] * 2,) * 2, (OLD, OLD)]


def test_interrupted_rename_is_reported_and_ends_with_the_removal_of_one_service(site: Site):
    site.send(front("site", "web:2"), prune=True)
    site.run(5)
    site.remove_service(site.named("site").id)
    site.run(1)
    assert (release_of(site, 2).state, site.seen[-1]) == (State.SUPERSEDED, (OLD, OLD))
    assert not site.named("web").is_passive


@pytest.mark.parametrize("name", ["web", "site"])
def test_both_services_of_a_rename_can_be_scaled(site: Site, name: str):
    site.send(front("site", "web:2"), prune=True)
    site.run(5)
    service = site.named(name)
    assert site.update(service.id, replace(service.spec, replicas=3)).spec.replicas == 3
    assert site.finish(2).state == State.SUCCEEDED


def test_second_rename_during_the_watch_gets_the_port_of_both_earlier_services(site: Site):
    site.send(front("site", "web:2"), prune=True)
    site.run(5)
    assert site.deploy(front("shop", "web:3"), prune=True).state == State.SUCCEEDED
    assert site.seen == [(OLD, OLD), (["web:2"] * 2,) * 2, (["web:3"] * 2,) * 2]


@pytest.mark.parametrize("port", [0, 8080])
def test_deployment_without_prune_is_refused_if_the_other_name_would_keep_the_clients(port: int):
    site = Site()
    site.deploy(app("web", "web:1", host="shop.test", port=port))
    site.send(app("site", "slow:60", host="shop.test", port=port), prune=True)
    with pytest.raises(ServiceRefused, match=r"web has shop\.test/.* too, and would keep the clients"):
        site.send(app("site", "web:2", host="shop.test", port=port))


def test_revert_keeps_the_new_name_until_the_old_one_has_a_ready_task_again():
    site = Site()
    site.deploy(front("web", "slow:3"))
    site.send(front("site", "web:2"), prune=True)
    site.run(5)
    site.seen.clear()
    for task_id in site.serving("web"):
        site.report(task_id, TaskState.FAILED, 1)
    site.write(lambda tx: cancel_release(tx, "shop", "ann"))
    assert site.finish(2).state == State.REVERTED
    assert all(of_route and of_port for of_route, of_port in site.seen)
    assert (site.of_route(), user_services(site)) == (["slow:3"] * 2, {"web"})


def test_rollback_to_an_interrupted_rename_gives_the_clients_to_one_service(site: Site):
    site.send(front("site", "slow:5"), prune=True)
    site.update(site.named("site").id, front("site", "web:2"))
    site.send(front("shop", "web:3"), prune=True)
    site.run(5)
    assert site.deploy(is_rollback=True).state == State.SUCCEEDED
    assert all(of_route == of_port and len(set(of_port)) == 1 for of_route, of_port in site.seen)


def while_old_tasks_retire(site: Site) -> None:
    """Deploy a web that no longer needs its cache, until the watch is over and the old tasks have open requests."""
    site.deploy(front("web", "web:1"), app("cache", "cache:1"))
    site.send(front("web", "web:2"), prune=True)
    site.keeps_running = {task.id for task in site.running(site.named("web").id) if not task.is_on_trial}
    site.run(25)
    assert (release_of(site, 2).watch.is_over, release_of(site, 2).state) == (True, State.RUNNING)


def test_pruned_service_stays_until_the_old_tasks_have_stopped():
    site = Site()
    while_old_tasks_retire(site)
    (old_task, _) = map(site.store.task, site.keeps_running)
    assert site.reached_by(old_task, "cache") == ["cache:1"]
    site.keeps_running = set()
    assert site.finish(2).state == State.SUCCEEDED
    assert "cache" not in site.images()


@pytest.mark.parametrize("change", ["update", "deployment"])
def test_change_after_the_watch_does_not_prevent_the_removal(change: str):
    site = Site()
    while_old_tasks_retire(site)
    if change == "update":
        site.update(site.named("web").id, front("web", "web:3"))
    else:
        site.send(front("web", "web:3"))
    site.keeps_running = set()
    site.run(60)
    assert release_of(site, 2).state == State.SUCCEEDED
    assert "cache" not in site.images()
    assert site.running_images("web") == ["web:3"] * 2


def test_pruned_service_that_is_still_in_use_fails_the_release_and_stays():
    site = Site()
    site.deploy(front("web", "web:1"), app("cache", "cache:1"))
    tasks = site.serving("cache")
    site.request("web", 200)
    site.send(front("web", "web:1"), prune=True)
    site.run(1)
    assert site.of_name("cache") == []
    for _ in range(8):
        site.request("web", 4, errors=4)
    release = site.finish(2)
    assert (release.state, release.cause.code) == (State.REVERTED, Cause.ERRORS)
    assert "check whether it still uses cache" in release.cause.message
    assert (site.of_name("cache"), site.serving("cache")) == (["cache:1"], tasks)


def test_revert_removes_a_renamed_backend_after_the_new_proxy_has_stopped():
    site = Site()
    site.deploy(front("web", "web:1", needs="back"), app("back", "back:1"))
    site.send(front("web", "web:2", needs="api"), app("api", "back:2"), prune=True)
    site.run(8)
    site.keeps_running = {task.id for task in site.running(site.named("web").id) if task.is_on_trial}
    site.write(lambda tx: cancel_release(tx, "shop", "ann"))
    site.run(5)
    assert (site.of_route(), site.of_name("api")) == (OLD, ["back:2"])
    site.keeps_running = set()
    assert site.finish(2).state == State.REVERTED
    assert "api" not in site.images()


def test_revert_keeps_a_failed_renamed_service_until_clients_could_read_its_output(site: Site):
    site.send(front("site", "slow:60"), prune=True)
    site.run(2)
    task = next(iter(site.store.tasks_of_service(site.named("site").id)))
    site.report(task.id, TaskState.FAILED, 1)
    site.run(1)
    assert (release_of(site, 2).state, site.of_route()) == (State.REVERTING, OLD)
    assert site.store.task(task.id).desired_state < TaskState.REMOVE
    assert site.finish(2).state == State.REVERTED


def test_failed_migration_leaves_the_pruned_service_alone():
    site = Site()
    site.deploy(front("web", "web:1"), app("back", "back:1"))
    back, tasks = site.named("back"), site.serving("back")
    assert site.deploy(front("web", "web:1"), migration("fails:1"), prune=True).state == State.REVERTED
    assert (site.named("back"), site.serving("back")) == (back, tasks)


@pytest.mark.parametrize("by_hand", [False, True])
def test_service_that_comes_back_gets_its_former_address(by_hand: bool):
    site = Site()
    site.deploy(front("web", "web:1"), app("back", "back:1"))
    addresses = site.named("back").endpoint.virtual_ips
    if by_hand:
        site.remove_service(site.named("back").id)
    site.deploy(front("web", "web:2"), prune=True)
    site.change_leader()
    site.deploy(is_rollback=True, rollback_to=1)
    assert site.named("back").endpoint.virtual_ips == addresses


def with_folder(spec: ServiceSpec) -> ServiceSpec:
    container = replace(spec.task.container, mounts=(Mount(MountType.BIND, "/srv/data", "/data"),))
    return replace(spec, task=replace(spec.task, container=container))


def with_host_port(spec: ServiceSpec) -> ServiceSpec:
    port = PortConfig(target_port=8000, published_port=5432, publish_mode=PublishMode.HOST)
    return replace(spec, endpoint=replace(spec.endpoint, ports=(port,)))


def with_both_nodes(spec: ServiceSpec) -> ServiceSpec:
    resources = ResourceRequirements(None, Resources(3 * 10**9))
    return replace(spec, replicas=2, task=replace(spec.task, resources=resources))


@pytest.mark.parametrize(
    ("needs", "resource"),
    [
        (with_folder, "its folder /srv/data"),
        (with_host_port, "its port 5432 on the host"),
        (with_both_nodes, "its reserved resources"),
    ],
)
def test_service_that_is_in_the_way_is_removed_first_and_stops_before_its_successor_starts(needs, resource: str):
    site = Site()
    site.send(needs(app("db", "db:1")))
    site.run(10)
    release = site.send(needs(app("postgres", "db:2")), prune=True).release
    assert [item.conflict for item in release.services] == [f"postgres needs {resource}", ""]
    site.wait(5)
    assert user_services(site) == set()
    site.run(3)
    assert user_services(site) == {"postgres"}
