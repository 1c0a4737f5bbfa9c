"""A slot without a serving task keeps a version that can run."""

from dataclasses import replace
from functools import partial

import pytest

from core.model import NodeState, Placement, ServiceMode, TaskState
from core.settings.releases import Cause, State
from core.settings.sidecars import SIDECAR_OF
from tests.support.memory.releases import migration, release_of, server
from tests.support.memory.site_specs import ONE_AT_A_TIME, reserving, with_task
from tests.support.memory.stalling import Stalling, deployed

ALL_CPUS = 4


def worker(image: str, cpus: int = ALL_CPUS, replicas: int | None = 1, **fields):
    return reserving(server("shop_worker", image, replicas, update=ONE_AT_A_TIME, **fields), cpus)


def only_on(spec, constraint: str):
    return with_task(spec, placement=Placement(constraints=(constraint,)))


def misplaced(spec):
    return only_on(spec, "node.labels.dsik==ssd")


def while_old_task_stops() -> Stalling:
    """Return a full cluster in which the task of release 1 stops, and that of release 2 is prepared."""
    site = deployed(worker("worker:1"))
    site.create(replace(worker("other:1"), name="other", labels={}))
    old = site.only("shop_worker")
    site.keeps_running.add(old.id)
    site.send(worker("worker:2"))
    site.run(2)
    assert old.id not in site.wanted("shop_worker")
    return site


def crash(site: Stalling) -> None:
    site.report(site.serving("shop_worker")[0], TaskState.FAILED, 1)


@pytest.mark.parametrize(
    "mistake",
    [worker("worker:3", cpus=500), misplaced(worker("worker:3")), worker("large:60")],
    ids=["reservation", "constraint", "slow pull"],
)
def test_prepared_task_starts_unless_that_of_a_second_deployment_is_prepared(mistake):
    site = while_old_task_stops()
    site.send(mistake)
    site.run(20)
    site.keeps_running.clear()
    site.run(3)
    assert site.running_images("shop_worker") == ["worker:2"]


def test_restart_goes_on_when_an_update_in_batches_begins():
    site = deployed(server("shop_worker", "worker:1"))
    crash(site)
    site.send(server("shop_worker", "slow:60"))
    site.run(5)
    assert site.running_images("shop_worker") == ["worker:1"]
    assert site.finish(2).state == State.SUCCEEDED


def test_second_deployment_that_is_prepared_in_time_skips_the_first():
    site = while_old_task_stops()
    site.send(worker("worker:3"))
    site.run(3)
    site.keeps_running.clear()
    assert site.finish(3).state == State.SUCCEEDED
    assert [image for name, image in site.started if name == "shop_worker"] == ["worker:1", "worker:3"]


@pytest.mark.parametrize("mistake", [misplaced, partial(reserving, cpus=500)], ids=["constraint", "reservation"])
@pytest.mark.parametrize("shape", [{}, {"replicas": 2}, {"replicas": None, "mode": ServiceMode.GLOBAL}], ids=str)
def test_release_without_a_node_fails_at_once_when_a_replica_is_down(shape, mistake):
    site = deployed(worker("worker:1", **shape))
    before = site.running_images("shop_worker")
    site.send(mistake(worker("worker:2", **shape)))
    site.run(30)
    assert release_of(site, 2).state == State.RUNNING
    crash(site)
    site.run(10)
    assert site.running_images("shop_worker") == before
    release = site.finish(2)
    assert (release.state, release.cause.code) == (State.REVERTED, Cause.NO_NODE)
    assert "is down, and no node can take its new version: no suitable node" in release.cause.message


def test_release_without_room_fails_when_a_replica_is_down():
    site = deployed(worker("worker:1", cpus=1))
    site.create(replace(worker("other:1", cpus=3, replicas=2), name="other", labels={}))
    site.send(worker("worker:2", cpus=2))
    crash(site)
    site.run(20)
    assert (release_of(site, 2).cause.code, site.running_images("shop_worker")) == (Cause.NO_NODE, ["worker:1"])


def test_release_whose_sidecar_has_no_node_fails_when_the_main_task_is_down():
    proxy = server("proxy", "proxy:1", update=None, labels={SIDECAR_OF: "worker"})
    site = deployed(worker("worker:1"), proxy)
    site.send(worker("worker:1"), reserving(proxy, 500))
    crash(site)
    site.run(10)
    assert (release_of(site, 2).cause.code, site.running_images("shop_worker")) == (Cause.NO_NODE, ["worker:1"])


def test_replica_restarts_while_the_correction_of_its_constraint_waits_for_a_migration():
    site = deployed(worker("worker:1"))
    site.send(misplaced(worker("worker:2")))
    site.run(5)
    site.send(migration("m:60"), worker("worker:3", after="migrate"))
    site.run(5)
    crash(site)
    site.run(10)
    assert site.running_images("shop_worker") == ["worker:1"]
    assert site.finish(3).state == State.SUCCEEDED
    assert site.running_images("shop_worker") == ["worker:3"]


def test_release_waits_for_a_node_that_the_earlier_version_needs_too():
    site = deployed(only_on(worker("worker:1", cpus=1), "node.id==node-0"))
    site.set_state("node-0", NodeState.DOWN)
    site.send(only_on(worker("worker:2", cpus=2), "node.id==node-0"))
    site.run(60)
    site.set_state("node-0", NodeState.READY)
    assert site.finish(2).state == State.SUCCEEDED


def test_added_replica_without_a_node_is_no_outage():
    site = deployed(worker("worker:1", cpus=1))
    site.send(worker("worker:2", cpus=3, replicas=3))
    site.run(60)
    assert release_of(site, 2).state == State.RUNNING
