"""What is stored of releases, and rollbacks."""

import random
from dataclasses import replace

import pytest

from core.errors import FailedPrecondition, InvalidArgument
from core.model import (
    EndpointSpec,
    FileTarget,
    PortConfig,
    Release,
    Secret,
    SecretReference,
    SecretSpec,
    TaskState,
)
from core.settings.labels import STACK
from core.settings.releases import Outcome, Revert, State
from manager.rules.releases import releases_of
from manager.transactions import secrets_and_configs
from pyswarm.client.texts.releases import ending
from pyswarm.daemon.wire.releases import show_release
from tests.support.memory.releases import migration, release_of, server
from tests.support.memory.shop import Shop


def with_container(spec, **fields):
    return replace(spec, task=replace(spec.task, container=replace(spec.task.container, **fields)))


def deploy_version(shop: Shop, version: int) -> Release:
    reference = SecretReference(secret_name="key", file=FileTarget("key", "0", "0", 0o444))
    web = with_container(server("web", f"web:{version}", update=None), secrets=(reference,))
    return shop.deploy(web, secrets=(SecretSpec("key", {STACK: "shop"}, b"%d" % version),))


def used_secret(shop: Shop) -> bytes:
    return shop.store.secret(shop.named("web").spec.task.container.secrets[0].secret_id).spec.data


def test_twenty_records_remain_and_five_can_be_restored() -> None:
    shop = Shop()
    for version in range(1, 31):
        deploy_version(shop, version)
    assert [item.number for item in releases_of(shop.store, "shop")] == list(range(30, 10, -1))
    assert [item.number for item in releases_of(shop.follower, "shop") if item.specs] == list(range(30, 25, -1))
    assert sorted(int(item.spec.data) for item in shop.store.secrets()) == list(range(26, 31))
    with pytest.raises(FailedPrecondition, match="no longer kept: choose 30, 29, 28, 27, 26"):
        shop.send(is_rollback=True, rollback_to=25)
    assert shop.deploy(is_rollback=True, rollback_to=26).state == State.SUCCEEDED
    assert (shop.images(), used_secret(shop)) == ({"web": "web:26"}, b"26")


def test_upgraded_cluster_keeps_only_what_a_plain_rollback_needs() -> None:
    shop = Shop(history=0)
    for version in range(1, 5):
        deploy_version(shop, version)
    assert sorted(item.spec.data for item in shop.store.secrets()) == [b"3", b"4"]
    with pytest.raises(FailedPrecondition, match="--release-history"):
        shop.send(is_rollback=True, rollback_to=3)
    for expected in (b"3", b"4"):  # the second rollback undoes the first
        shop.deploy(is_rollback=True)
        assert used_secret(shop) == expected


def test_plain_rollback_ignores_reverted_releases_and_runs_of_jobs() -> None:
    shop, job = Shop(history=0), migration("m:1", is_job=True)
    for image in ("web:1", "web:2", "fails:1", "web:2"):
        shop.deploy(job, server("web", image))
    assert shop.deploy(is_rollback=True).undoes == 2
    assert shop.images()["web"] == "web:1"


def test_rollback_of_a_failed_release_leads_to_the_last_good_state() -> None:
    shop = Shop()
    for image in ("web:1", "fails:1", "fails:2"):
        shop.deploy(server("web", image), revert=Revert.NEVER)
    assert shop.deploy(is_rollback=True).state == State.SUCCEEDED
    assert shop.images() == {"web": "web:1"}


def test_advice_after_a_failed_rollback_leads_to_the_last_good_state() -> None:
    shop = Shop()
    for image in ("web:1", "web:2"):
        shop.deploy(server("web", image))
    shop.send(is_rollback=True, revert=Revert.NEVER)
    shop.run(3)
    new = next(task for task in shop.running(shop.named("web").id) if task.spec.container.image == "web:1")
    shop.report(new.id, TaskState.FAILED, 1)
    failed = shop.finish(3)
    assert failed.state == State.FAILED
    assert list(ending(show_release(failed, {})))[-1].endswith(": pyswarm stack rollback shop 2")
    assert shop.deploy(is_rollback=True, rollback_to=2).state == State.SUCCEEDED
    assert shop.images() == {"web": "web:2"}


@pytest.mark.parametrize("images", [["m:1"], ["fails:1", "m:1"]])
def test_first_good_release_has_no_earlier_state(images: list[str]) -> None:
    shop = Shop()
    for image in images:
        shop.deploy(migration(image), server("web", "web:1", after="migrate"))
    with pytest.raises(FailedPrecondition, match="no earlier state of shop"):
        shop.send(is_rollback=True)


@pytest.mark.parametrize("is_job", [False, True])
def test_rollback_runs_one_shots_only_on_request(is_job: bool) -> None:
    shop = Shop()
    for number in (1, 2):
        one_shots = migration(f"m:{number}", is_job=is_job), migration(f"m:{number}", "assets")
        shop.deploy(
            *one_shots, server("web", f"web:{number}", after="migrate"), server(f"only{number}", "x:1"), prune=True
        )
    shop.started.clear()
    assert shop.send(is_rollback=True, rollback_to=1).skipped == ("assets", "migrate")
    assert shop.finish(3).state == State.SUCCEEDED
    assert sorted(shop.started) == [("only1", "x:1"), ("web", "web:1")]
    assert "only2" not in shop.images()
    assert shop.deploy(is_rollback=True, rollback_to=1, run_jobs=True).state == State.SUCCEEDED
    assert sorted(shop.started[2:]) == [("assets", "m:1"), ("migrate", "m:1")]


def test_rollback_to_before_the_dependent_does_not_run_the_migration() -> None:
    shop = Shop()
    shop.deploy(migration("m:1"), server("api", "api:1"))
    shop.deploy(migration("fails:1"), server("api", "api:2"), server("web", "web:1", after="migrate"), revert="never")
    assert shop.send(is_rollback=True, rollback_to=1).skipped == ("migrate",)


def test_rollback_names_a_removed_secret() -> None:
    shop = Shop()
    deploy_version(shop, 1)
    shop.deploy(server("web", "web:2"))
    shop.write(lambda tx: secrets_and_configs.remove(tx, Secret, "key"))
    with pytest.raises(FailedPrecondition, match="service web: secret not found: key"):
        shop.send(is_rollback=True, rollback_to=1)


def test_records_end_a_minute_after_the_stack() -> None:
    shop = Shop()
    deploy_version(shop, 1)
    shop.remove_service(shop.named("web").id)
    shop.wait(59)
    assert release_of(shop, 1) is not None
    shop.wait(1)
    assert shop.store.all(Release) == []


def test_new_stack_with_the_same_name_inherits_nothing() -> None:
    shop = Shop()
    for version in (1, 2):
        deploy_version(shop, version)
    shop.remove_service(shop.named("web").id)
    assert deploy_version(shop, 3).number == 1
    shop.wait(61)
    assert len(shop.store.all(Release)) == 1


def test_refused_stack_changes_nothing() -> None:
    shop, endpoint = Shop(), EndpointSpec(ports=(PortConfig(target_port=80, published_port=8080),))
    shop.create(replace(server("other", "o:1", endpoint=endpoint), labels={}))
    deploy_version(shop, 1)
    index = shop.store.index
    with pytest.raises(InvalidArgument, match="service z: port '8080' is already in use by service 'other'"):
        shop.send(server("web", "web:2"), server("z", "z:1", endpoint=endpoint), secrets=(SecretSpec("key", {}, b"2"),))
    assert shop.store.index == index


def test_unchanged_stack_writes_nothing() -> None:
    shop, web = Shop(), with_container(server("web", "web:1"), env=("A=1", "B=2"))
    shop.deploy(web)
    index = shop.store.index
    assert shop.send(with_container(web, env=("B=2", "A=1"))).outcome == Outcome.UNCHANGED
    assert shop.store.index == index


@pytest.mark.slow
def test_release_of_fifty_services_is_written_at_most_five_times() -> None:
    shop = Shop(history=1)
    for last in ("web:1", "fails:1", "web:2"):
        shop.deploy(
            *(server(f"s{number}", f"web:{last[-1]}{last[0]}", update=None) for number in range(49)), server("z", last)
        )
    assert [release_of(shop, number).state for number in (1, 2)] == [State.SUCCEEDED, State.REVERTED]
    assert max(shop.release_writes.values()) <= 5


@pytest.mark.slow
def test_updates_of_a_release_and_its_services_fit_into_single_entries() -> None:
    shop, rng = Shop(), random.Random(1)

    def stack(count: int, image: str):
        return [
            with_container(server(f"s{n}", image, 0), env=(f"A={rng.randbytes(20_000).hex()}",)) for n in range(count)
        ]

    assert shop.deploy(*stack(19, "web:1"), server("z", "z:1")).state == State.SUCCEEDED
    assert shop.deploy(*stack(19, "web:2"), server("z", "fails:3")).state == State.REVERTED
    assert len(release_of(shop, 2).specs) > 800 << 10
