"""Releases with routes, canaries, volumes, autoscaling, cron jobs and stored images."""

from dataclasses import replace

import pytest

from core.docker.images import cluster_reference
from core.model import Image, Mount
from core.model.autoscale import AutoscaleStep
from core.model.routes import Route
from core.model.traffic import RouteStatus, RoutingStatus
from core.settings import autoscale, canary, ready
from core.settings.cron import CRON
from core.settings.releases import Cause, Revert, Spared, State
from core.settings.routes import route_labels
from manager.images.catalog import prune_images
from manager.routing.router_commands import update_router
from manager.routing.settings import router_of
from manager.rules.ingress_network import create_ingress_network
from tests.support.memory.releases import migration, release_of, server
from tests.support.memory.shop import Shop
from tests.support.memory.stored_images import image_spec

ROUTE = route_labels([Route("shop.test", port=80)])
CANARY = {**ROUTE, f"{canary.PREFIX}steps": "10,50"}


@pytest.fixture
def shop() -> Shop:
    shop = Shop()
    shop.write(lambda tx: create_ingress_network(tx, "ingress"))
    for node in list(shop.store.nodes()):
        description = replace(node.description, network_features=("overlay",))
        shop.put_node(replace(node, description=description))
    shop.write(lambda tx: update_router(tx, 0, replace(router_of(tx).spec, image="router:1"), False, ""))
    return shop


def database(image: str):
    spec = server("db", image, update=None)
    container = replace(spec.task.container, mounts=(Mount(source="data", target="/data"),))
    return replace(spec, task=replace(spec.task, container=container))


def test_failed_canary_reverts_other_services_without_steps_but_no_upgraded_database(shop: Shop) -> None:
    api_labels = {**CANARY, **route_labels([Route("api.test", port=80)])}

    def stack(version: int, image: str):
        return (
            database(f"pg:{version}"),
            server("api", f"api:{version}", labels=api_labels),
            server("web", image, labels=CANARY),
        )

    assert shop.deploy(*stack(1, "web:1")).state == State.SUCCEEDED
    old = shop.serving("api"), shop.serving("web")
    release = shop.deploy(*stack(2, "fails:8"))
    assert (release.state, release.cause.code, release.cause.service) == (State.REVERTED, Cause.CANARY_FAILED, "web")
    assert [shop.images()[name] for name in ("db", "api", "web")] == ["pg:2", "api:1", "web:1"]
    assert {member.name: member.spared for member in release.services}["db"] == Spared.DATA
    assert (shop.named("api").trial, (shop.serving("api"), shop.serving("web"))) == (None, old)


@pytest.mark.parametrize(("image", "revert"), [("fails:1", Revert.DEFAULT), ("pg:2", Revert.ALWAYS)])
def test_database_is_reverted_if_it_fails_or_on_request(shop: Shop, image: str, revert: Revert) -> None:
    shop.deploy(database("pg:1"), server("web", "web:1"))
    assert shop.deploy(database(image), server("web", "fails:8"), revert=revert).state == State.REVERTED
    assert shop.images()["db"] == "pg:1"


def test_canary_that_waits_for_requests_counts_as_progress(shop: Shop) -> None:
    shop.deploy(server("web", "web:1", labels=CANARY))
    shop.send(server("web", "web:2", labels=CANARY))
    shop.run(3)
    shop.wait(660)
    assert release_of(shop, 2).state == State.RUNNING


def test_route_to_a_wrong_port_fails_the_release(shop: Shop) -> None:
    shop.deploy(server("web", "web:1", labels=ROUTE))
    shop.send(server("web", "web:2", labels=ROUTE))
    shop.run(3)
    shop.routing = RoutingStatus(
        (RouteStatus(shop.named("web").id, "shop.test/", refusing=tuple(shop.serving("web"))),)
    )
    release = shop.finish(2, 60)
    assert (release.state, release.cause.code) == (State.REVERTED, Cause.WRONG_PORT)
    assert "leads to port 80" in release.cause.message


def test_change_of_only_a_routes_port_is_watched_and_reverted(shop: Shop) -> None:
    shop.deploy(server("web", "web:1", labels=ROUTE))
    shop.wait(60)
    shop.send(server("web", "web:1", labels=route_labels([Route("shop.test", port=81)])))
    shop.run(3)  # the routers need some seconds to notice it
    status = RouteStatus(shop.named("web").id, "shop.test/", refusing=tuple(shop.serving("web")))
    shop.routing = RoutingStatus((status,))
    release = shop.finish(2, 60)
    assert (release.state, release.cause.code) == (State.REVERTED, Cause.WRONG_PORT)


@pytest.mark.parametrize(("port", "waits"), [(80, False), (81, True)])
def test_new_route_is_watched_only_if_its_port_is_new(shop: Shop, port: int, waits: bool) -> None:
    shop.deploy(server("web", "web:1", labels=ROUTE))
    shop.send(server("web", "web:1", labels=route_labels([Route("www.test", port=port)])))
    shop.run(3)
    assert (release_of(shop, 2).state == State.RUNNING) == waits
    assert shop.finish(2, 60).state == State.SUCCEEDED


@pytest.mark.parametrize(("image", "is_replaced"), [("slow:500", True), ("web:1", False)])
@pytest.mark.parametrize("change", [route_labels([Route("shop.test", port=81)]), {ready.LABEL: "off"}])
def test_corrected_check_replaces_only_tasks_that_are_not_ready(shop: Shop, image, is_replaced, change) -> None:
    labels = {**ROUTE, ready.LABEL: "80"}
    shop.send(server("web", image, labels=labels))
    shop.run(10)
    before = len(shop.started)
    shop.send(server("web", image, labels=labels | change))
    shop.run(10)
    assert (len(shop.started) > before) == is_replaced


def test_route_moves_to_another_service(shop: Shop) -> None:
    shop.deploy(server("a", "a:1"), server("b", "b:1", labels=ROUTE))
    assert shop.deploy(server("a", "a:1", labels=ROUTE), server("b", "b:1")).state == State.SUCCEEDED


def test_count_of_the_autoscaler_survives_the_revert(shop: Shop) -> None:
    labels = {autoscale.LABEL: "1-5", autoscale.Metric.CPU.label: "0.5"}
    shop.deploy(server("web", "web:1", labels=labels))
    shop.send(server("web", "fails:10", labels=labels))
    web = shop.named("web")
    shop.write(lambda tx: tx.change(web, spec=replace(web.spec, replicas=3), autoscale=AutoscaleStep()))
    assert shop.finish(2).state == State.REVERTED
    assert len(shop.serving("web")) == 3


def test_cron_job_is_neither_awaited_nor_run(shop: Shop) -> None:
    for image in ("m:1", "m:2"):
        job = migration(image, is_job=True)
        assert shop.deploy(replace(job, labels={**job.labels, CRON: "0 0 1 1 *"})).state == State.SUCCEEDED
    assert shop.started == []


def test_images_of_the_last_five_releases_survive_a_prune(shop: Shop) -> None:
    references = []
    for version in range(7):
        spec = image_spec("web", str(version))
        shop.write(lambda tx, spec=spec: tx.create(Image(shop.new_id(), spec=spec, pushed_at=shop.now)))
        references.append(cluster_reference("web", spec.digest))
        shop.deploy(server("web", references[-1], replicas=0))
    shop.write(lambda tx: prune_images(tx, shop.now, 0, 0))
    assert [shop.store.named(Image, item) is not None for item in references] == [False] * 2 + [True] * 5
    assert shop.deploy(is_rollback=True, rollback_to=3).state == State.SUCCEEDED
    assert shop.images()["web"] == references[2]


def cron_job(image: str):
    spec = migration(image, "report", is_job=True)
    return replace(spec, labels={**spec.labels, CRON: "* * * * *"})


@pytest.mark.parametrize("is_new", [False, True])
@pytest.mark.parametrize(("image", "is_updated"), [("m:70", True), ("fails:70", False)])
def test_cron_job_gets_new_code_only_after_the_migration(shop: Shop, is_new: bool, image: str, is_updated: bool):
    web = server("web", "web:1", after="migrate")
    shop.deploy(migration("m:1"), web, *([] if is_new else [cron_job("m:1")]))
    shop.send(migration(image), web, cron_job("m:2"))
    shop.run(65)
    assert ("report", "m:2") not in shop.started
    shop.finish(2)
    assert (shop.images().get("report") == "m:2") is is_updated


def test_cron_job_awaits_no_migration_under_swarm(shop: Shop):
    shop.deploy(migration("m:1", is_job=True), cron_job("m:1"))
    shop.send(migration("m:70", is_job=True), cron_job("m:2"), is_safe=False)
    assert shop.images()["report"] == "m:2"
