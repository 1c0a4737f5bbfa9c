"""When the services of a release get their specs."""

from dataclasses import replace

import pytest

from core.errors import InvalidArgument
from core.model import EndpointSpec, PortConfig, RestartPolicy
from core.settings.releases import Action, Cause, Outcome, State
from core.settings.sidecars import SIDECAR_OF
from tests.support.memory.releases import migration, release_of, server
from tests.support.memory.shop import Shop


def port(number: int) -> EndpointSpec:
    return EndpointSpec(ports=(PortConfig(target_port=80, published_port=number),))


@pytest.mark.parametrize("is_job", [False, True])
@pytest.mark.parametrize("is_safe", [False, True])
def test_update_waits_for_the_migration(is_job: bool, is_safe: bool) -> None:
    shop = Shop()
    shop.deploy(migration("m:1", is_job=is_job), server("web", "web:1", after="migrate"))
    old = shop.serving("web")
    shop.send(migration("m:45", is_job=is_job), server("web", "web:2", after="migrate"), is_safe=is_safe)
    shop.run(44)
    assert (shop.images()["web"], shop.serving("web")) == ("web:1", old)
    assert shop.finish(2).state == State.SUCCEEDED
    assert shop.started[2:] == [("migrate", "m:45"), ("web", "web:2")]


def test_update_waits_for_a_migration_behind_an_unchanged_service() -> None:
    shop, api = Shop(), server("api", "api:1", after="migrate")
    shop.deploy(migration("m:1"), api, server("web", "web:1", needs="api"))
    shop.send(migration("m:9"), api, server("web", "web:2", needs="api"), is_safe=False)
    shop.run(8)
    assert shop.images()["web"] == "web:1"


@pytest.mark.parametrize(("is_safe", "image"), [(True, "web:1"), (False, "web:2")])
def test_only_a_safe_release_waits_for_other_dependencies(is_safe: bool, image: str) -> None:
    shop = Shop()
    shop.deploy(server("db", "db:1"), server("web", "web:1", needs="db"))
    shop.send(server("db", "slow:9"), server("web", "web:2", needs="db"), is_safe=is_safe)
    shop.run(8)
    assert shop.images()["web"] == image
    shop.run(4)
    assert shop.images()["web"] == "web:2", "the monitor period of db delays nothing"


def test_new_service_is_created_at_once_and_its_tasks_wait() -> None:
    shop = Shop()
    shop.deploy(migration("m:1"), server("web", "web:1", after="migrate"))
    shop.send(migration("m:9"), server("web", "web:1", after="migrate"), server("new", "new:1", after="migrate"))
    shop.run(8)
    assert "new" in shop.images()
    assert ("new", "new:1") not in shop.started
    assert shop.finish(2).state == State.SUCCEEDED


def test_task_of_an_earlier_run_with_the_same_spec_does_not_count() -> None:
    shop = Shop()
    for number, image in enumerate(("m:9", "m:1")):
        shop.deploy(migration(image), server("web", f"web:{number}", after="migrate"))
    shop.send(migration("m:9"), server("web", "web:2", after="migrate"))
    shop.run(8)
    assert shop.images()["web"] == "web:1"


def test_job_runs_at_each_deployment_and_a_migration_only_if_it_has_changed() -> None:
    shop, specs = Shop(), (migration("m:1"), server("web", "web:1", after="migrate"))
    shop.deploy(*specs)
    assert shop.send(*specs).outcome == Outcome.UNCHANGED
    for _ in range(2):
        assert shop.deploy(*specs, migration("m:2", "seed", is_job=True)).state == State.SUCCEEDED
    assert sorted(shop.started) == [("migrate", "m:1"), ("seed", "m:2"), ("seed", "m:2"), ("web", "web:1")]


def test_job_that_is_no_longer_in_the_files_does_not_run() -> None:
    shop = Shop()
    shop.deploy(migration("m:1", is_job=True), server("web", "web:1"))
    assert {item.name: item.action for item in shop.deploy(server("web", "web:2")).services} == {
        "migrate": Action.KEEP,
        "web": Action.UPDATE,
    }
    assert shop.started.count(("migrate", "m:1")) == 1


def test_awaited_service_that_restarts_after_exit_0_counts_as_complete() -> None:
    shop, again = Shop(), migration("m:1")
    again = replace(again, task=replace(again.task, restart=RestartPolicy()))
    assert shop.deploy(again, server("web", "web:1", after="migrate")).state == State.SUCCEEDED


def test_port_moves_to_another_service_and_back_in_the_revert() -> None:
    shop = Shop()
    shop.deploy(server("a", "a:1"), server("b", "b:1", endpoint=port(8080)))
    assert shop.deploy(server("a", "fails:3", endpoint=port(8080)), server("b", "b:1")).state == State.REVERTED
    assert [item.published_port for item in shop.named("b").endpoint.ports] == [8080]
    assert shop.deploy(server("a", "a:1", endpoint=port(8080)), server("b", "b:1")).state == State.SUCCEEDED
    assert [item.published_port for item in shop.named("a").endpoint.ports] == [8080]


def test_port_holder_does_not_wait_for_the_service_that_takes_its_port() -> None:
    shop = Shop()
    shop.deploy(server("app", "a:1"), server("proxy", "p:1", needs="app", endpoint=port(8080)))
    release = shop.deploy(server("app", "a:1", endpoint=port(8080)), server("proxy", "p:1", needs="app"))
    assert release.state == State.SUCCEEDED


def test_exchange_of_ports_is_refused() -> None:
    shop = Shop()
    shop.deploy(server("a", "a:1", endpoint=port(8080)), server("b", "b:1", endpoint=port(8081)))
    with pytest.raises(InvalidArgument, match="first deploy a without this port"):
        shop.send(server("a", "a:1", endpoint=port(8081)), server("b", "b:1", endpoint=port(8080)))


def test_sidecar_waits_for_the_migration_of_its_main_service() -> None:
    shop = Shop()

    def stack(version: int, seconds: int):
        sidecar = server("log", f"log:{version}", labels={SIDECAR_OF: "web"})
        return migration(f"m:{seconds}"), server("shop_web", f"web:{version}", after="migrate"), sidecar

    assert shop.deploy(*stack(1, 1)).state == State.SUCCEEDED
    shop.send(*stack(2, 9))
    shop.run(8)
    assert shop.images()["log"] == "log:1"
    assert shop.finish(2).state == State.SUCCEEDED
    assert sorted(name for name, _ in shop.started) == ["log", "log", "migrate", "migrate", "shop_web", "shop_web"]


def test_port_that_is_taken_before_the_services_turn_fails_the_release() -> None:
    shop = Shop()
    shop.deploy(migration("m:1"), server("web", "web:1", after="migrate"))
    shop.send(migration("m:5"), server("web", "web:2", after="migrate", endpoint=port(8080)))
    shop.create(replace(server("other", "o:1", endpoint=port(8080)), labels={}))
    release = shop.finish(2)
    assert (release.state, release.cause.code, release.cause.service) == (State.REVERTED, Cause.REFUSED, "web")
    assert "8080" in release_of(shop, 2).cause.message
