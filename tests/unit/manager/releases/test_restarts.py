"""A restart replaces tasks as safely as a deployment, and is no version of its stack."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.errors import PyswarmError
from core.model import TaskState
from core.settings.releases import Outcome, State
from core.settings.sidecars import SIDECAR_OF
from manager.releases.steps import cancel_release
from manager.rules.releases import expiry_of, releases_of, restorable
from tests.support.memory.releases import migration, server
from tests.support.memory.site import Site, app


def specs(image: str = "web:1"):
    web = app("web", image, host="shop.test", port=8080, after="migrate")
    return web, server("worker", "worker:1"), migration("m:1"), migration("m:1", "seed", is_job=True)


@pytest.fixture
def site() -> Site:
    site = Site()
    assert site.deploy(*specs()).state == State.SUCCEEDED
    site.seen.clear()
    site.started.clear()
    return site


def test_restart_replaces_servers_without_an_outage_and_the_next_deployment_changes_nothing(site: Site):
    assert site.deploy(is_restart=True).state == State.SUCCEEDED
    assert sorted(site.started) == [("web", "web:1"), ("worker", "worker:1")]
    assert site.seen == [(["web:1"], ["web:1"])]
    assert site.send(*specs()[:3]).outcome == Outcome.UNCHANGED


@pytest.mark.parametrize("crashing", ["web", "worker"])
def test_failed_restart_returns_to_the_same_tasks(site: Site, crashing: str):
    old = {name: site.serving(name) for name in ("web", "worker")}
    site.send(is_restart=True)
    site.run(5)
    (new,) = set(site.serving(crashing)) - set(old[crashing])
    site.report(new, TaskState.FAILED, 1)
    assert site.finish(2).state == State.REVERTED
    site.run(30)
    assert site.serving("web") == old["web"]


def test_restart_neither_hides_nor_displaces_the_releases_of_a_rollback(site: Site):
    site.write(lambda tx: tx.change(tx.cluster, spec=replace(tx.cluster.spec, release_history=2)))
    site.deploy(*specs("web:2"))
    site.deploy(is_restart=True, restarted=("web",))
    assert [item.number for item in restorable(site.store, releases_of(site.store, "shop"))] == [2, 1]
    site.deploy(is_rollback=True)
    assert site.running_images("web") == ["web:1"]


def test_group_with_a_sidecar_restarts_once():
    site = Site()
    site.deploy(server("shop_web", "web:1"), server("shop_proxy", "proxy:1", labels={SIDECAR_OF: "web"}, update=None))
    site.started.clear()
    assert site.deploy(is_restart=True).state == State.SUCCEEDED
    assert sorted(site.started) == [("shop_proxy", "proxy:1"), ("shop_web", "web:1")]


def test_revert_of_a_deployment_that_supersedes_a_restart_keeps_the_restarted_tasks(site: Site):
    old = site.serving("web")
    site.send(is_restart=True)
    site.run(5)
    restarted = [task_id for task_id in site.serving("web") if task_id not in old]
    site.send(*specs("web:2")[:3])
    site.run(5)
    site.write(lambda tx: cancel_release(tx, "shop", "ann"))
    assert site.finish(3).state == State.REVERTED
    assert site.serving("web") == restarted
    assert all(of_route for of_route, _ in site.seen)


def test_restart_keeps_the_expiry():
    site = Site()
    site.deploy(server("worker", "worker:1"), ttl=3600 * SECOND)
    before = expiry_of(site.store, "shop")
    site.deploy(is_restart=True)
    assert expiry_of(site.store, "shop") == before


def test_restart_is_refused_for_migrations_with_changes_and_during_a_release(site: Site):
    with pytest.raises(PyswarmError, match="cannot restart migrate: it runs to completion"):
        site.send(is_restart=True, restarted=("migrate",))
    with pytest.raises(PyswarmError, match="has no service other"):
        site.send(is_restart=True, restarted=("other",))
    with pytest.raises(PyswarmError, match="keeps the stack as it is"):
        site.send(is_restart=True, prune=True)
    site.send(*specs("web:2"))
    with pytest.raises(PyswarmError, match="release 2 of shop is in progress"):
        site.send(is_restart=True)
