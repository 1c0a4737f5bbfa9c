"""Second deployments, scaling and updates during a release."""

from dataclasses import replace

import pytest

from core.settings.releases import Cause, Outcome, State
from manager.rules.releases import differing_services
from tests.support.memory.releases import migration, release_of, server
from tests.support.memory.shop import Shop


def scale(shop: Shop, name: str, replicas: int) -> None:
    shop.update(shop.named(name).id, replace(shop.named(name).spec, replicas=replicas))


def stack(version: int, image: str):
    return migration(image), server("api", f"api:{version}"), server("web", f"web:{version}", after="migrate")


def test_equal_deployment_joins_the_active_release() -> None:
    shop = Shop()
    shop.send(*stack(1, "m:5"))
    result = shop.send(*stack(1, "m:5"))
    assert (result.outcome, result.release.number) == (Outcome.JOINED, 1)


@pytest.mark.parametrize("changes_leader", [False, True])
def test_second_deployment_waits_for_the_running_migration(changes_leader: bool) -> None:
    shop = Shop(changes_leader=changes_leader)
    shop.deploy(*stack(1, "m:1"))
    shop.send(*stack(2, "m:10"))
    shop.run(2)
    shop.send(*stack(3, "m:3"))
    shop.run(7)
    first = release_of(shop, 2)
    assert (first.state, first.cause.code, first.cause.release) == (State.SUPERSEDED, Cause.SUPERSEDED, 3)
    assert (release_of(shop, 3).state, shop.images()["migrate"]) == (State.WAITING, "m:10")
    assert shop.finish(3).state == State.SUCCEEDED
    assert shop.images() == {"migrate": "m:3", "api": "api:3", "web": "web:3"}
    assert ("web", "web:2") not in shop.started


def test_second_deployment_does_not_repeat_the_same_migration() -> None:
    shop = Shop()
    shop.deploy(*stack(1, "m:1"))
    shop.send(*stack(2, "m:10"))
    shop.run(2)
    assert shop.deploy(*stack(3, "m:10")).state == State.SUCCEEDED
    assert shop.started.count(("migrate", "m:10")) == 1


def test_failed_second_deployment_returns_to_the_last_good_release() -> None:
    shop = Shop()
    shop.deploy(*stack(1, "m:1"))
    shop.send(*stack(2, "m:5"), server("new", "new:1"))
    shop.run(2)
    release = shop.deploy(*stack(3, "fails:1"))
    assert (release.state, release.previous) == (State.REVERTED, 1)
    assert shop.images() == {"migrate": "fails:1", "api": "api:1", "web": "web:1"}


def test_scaling_survives_the_release_and_its_revert() -> None:
    shop = Shop()
    shop.deploy(*stack(1, "m:1"))
    shop.send(migration("m:5"), server("api", "api:2", 2), server("web", "fails:10", 2, after="migrate"))
    shop.run(2)
    scale(shop, "api", 3)  # after its turn
    scale(shop, "web", 4)  # before its turn
    assert shop.finish(2).state == State.REVERTED
    assert (len(shop.serving("api")), len(shop.serving("web"))) == (3, 4)
    assert shop.images() == {"migrate": "m:5", "api": "api:1", "web": "web:1"}


def test_revert_restores_a_count_that_the_release_has_changed() -> None:
    shop = Shop()
    shop.deploy(server("web", "web:1", 2))
    shop.deploy(server("web", "fails:1", 3))
    assert shop.named("web").spec.replicas == 2


def test_scaling_does_not_end_the_monitor_period() -> None:
    shop = Shop()
    shop.deploy(server("web", "web:1", 2))
    shop.send(server("web", "fails:10", 2))
    shop.run(6)
    scale(shop, "web", 1)
    assert shop.finish(2, 60).state == State.REVERTED


@pytest.mark.parametrize("name", ["api", "web"])
def test_update_of_a_changed_service_supersedes_without_a_revert(name: str) -> None:
    shop = Shop()
    shop.deploy(*stack(1, "m:1"))
    shop.send(*stack(2, "m:5"))
    shop.update(shop.named(name).id, server(name, "own:1"))
    release = shop.finish(2)
    shop.run(10)
    assert (release.state, release.cause.code, release.cause.service) == (State.SUPERSEDED, Cause.CHANGED, name)
    assert shop.images() == {"migrate": "m:5", "api": "api:2", "web": "web:2", name: "own:1"}
    assert differing_services(shop.store, release) == [name]


def test_update_of_an_unchanged_service_leaves_the_release_alone() -> None:
    shop = Shop()
    shop.deploy(server("db", "db:1"), server("web", "web:1"))
    shop.send(server("db", "db:1"), server("web", "web:2"))
    shop.update(shop.named("db").id, server("db", "db:2"))
    assert shop.finish(2).state == State.SUCCEEDED


def test_removal_of_the_stack_ends_its_release() -> None:
    shop = Shop()
    shop.deploy(*stack(1, "m:1"))
    shop.send(*stack(2, "m:5"))
    for service in list(shop.store.services()):
        shop.remove_service(service.id)
    shop.run(10)
    assert (release_of(shop, 2).state, shop.images()) == (State.SUPERSEDED, {})
