"""Which one-shot services run after `restore` and `recover`, and when."""

from dataclasses import replace

import pytest

from core.model import DependencyCondition, ServiceDependency, ServiceMode, TaskState
from core.settings.releases import State
from manager.diagnosis import status_of
from manager.finding import Code, Severity
from manager.orchestrator.start_conditions import has_completed
from manager.server.recovery import with_first_node
from tests.support.memory.releases import COMPLETED, migration, server
from tests.support.memory.shop import Shop
from tests.support.memory.volume_cluster import mount

HEALTHY_DB = ServiceDependency("db", DependencyCondition.SERVICE_HEALTHY, True)
WITHOUT_HOME = replace(mount(), read_only=True)
KINDS = {"awaited": {}, "job": {"is_job": True}}
each_kind = pytest.mark.parametrize("kind", KINDS.values(), ids=KINDS)


def stack(migrate, web, is_job=False, after="migrate", mounts=(WITHOUT_HOME,)):
    """By default, the database has a volume that the restored cluster lacks."""
    one_shot = replace(migration(migrate, is_job=is_job), depends_on=(HEALTHY_DB,))
    db = server("db", "slow:10")
    db = replace(db, task=replace(db.task, container=replace(db.task.container, mounts=mounts)))
    return db, one_shot, server("web", web, after=after)


def restore(shop, seconds=30):
    """Restore the cluster on one new node, and return the images that start there, by service."""
    node = replace(next(iter(shop.store.nodes())), id="new")
    shop.write(lambda tx: with_first_node(tx, node, shop.now))
    shop.lead()
    shop.started.clear()
    shop.run(seconds)
    return dict(shop.started)


@pytest.mark.parametrize("kind", [*KINDS.values(), {"after": ""}, {"after": "", "is_job": True}], ids=str)
def test_finished_one_shot_service_stays_finished(kind):
    shop = Shop()
    shop.deploy(*stack("m:1", "web:1", mounts=(), **kind))
    assert restore(shop) == {"db": "slow:10", "web": "web:1"}
    assert has_completed(shop.store, shop.named("migrate"))
    assert shop.deploy(*stack("m:1", "web:2", mounts=(), **kind)).state == State.SUCCEEDED
    assert shop.started.count(("migrate", "m:1")) == kind.get("is_job", 0)


@pytest.mark.parametrize("image", ["m:1", "fails:1"])
@pytest.mark.parametrize("mode", [ServiceMode.REPLICATED_JOB, ServiceMode.GLOBAL_JOB])
def test_finished_job_of_no_stack_stays_finished(mode, image):
    shop = Shop()
    shop.create(replace(migration(image, is_job=True), mode=mode, labels={}))
    shop.run(5)
    assert shop.started
    assert restore(shop) == {}


def test_job_runs_only_its_unfinished_slots():
    shop = Shop()
    job = shop.create(replace(migration("m:5", is_job=True), labels={}, total_completions=3, max_concurrent=1))
    shop.run(10)
    assert [task.status.state for task in shop.store.tasks_of_service(job.id)].count(TaskState.COMPLETE) == 1
    restore(shop)
    assert len(shop.started) == 2


@each_kind
def test_migration_of_the_serving_release_waits_for_its_database(kind):
    shop = Shop()
    shop.deploy(*stack("m:1", "web:1", **kind))
    assert restore(shop, seconds=8) == {"db": "slow:10", "web": "web:1"}
    shop.run(10)
    assert shop.started[2:] == [("migrate", "m:1")]


@each_kind
@pytest.mark.parametrize("is_rollback", [False, True], ids=["reverted", "rolled back"])
def test_migration_of_an_undone_release_runs_only_with_the_next_deployment(kind, is_rollback):
    shop = Shop()
    shop.deploy(*stack("m:1", "web:1", **kind))
    if is_rollback:
        shop.deploy(*stack("m:2", "web:2", **kind))
        assert shop.deploy(is_rollback=True).state == State.SUCCEEDED
    else:
        assert shop.deploy(*stack("m:2", "fails:5", **kind)).state == State.REVERTED
    assert restore(shop) == {"db": "slow:10", "web": "web:1"}
    (finding,) = status_of(shop.store, shop.named("migrate"), shop.now).findings
    assert (finding.code, finding.severity) == (Code.NOT_RESTARTED, Severity.NOTE)
    assert shop.deploy(*stack("m:2", "web:2", **kind)).state == State.SUCCEEDED
    assert shop.started.count(("migrate", "m:2")) == 1


def test_migration_that_a_later_release_has_kept_runs_again():
    shop = Shop()
    for migrate, web in (("m:1", "web:1"), ("m:2", "fails:5"), ("m:2", "web:2")):
        shop.deploy(*stack(migrate, web))
    assert restore(shop)["migrate"] == "m:2"


def test_one_shot_service_does_not_wait_for_ever_for_a_halted_migration():
    shop = Shop()
    seed = replace(migration("m:1", "seed"), depends_on=(ServiceDependency("migrate", COMPLETED, True),))
    shop.deploy(*stack("m:1", "web:1", after="seed"), seed)
    shop.deploy(*stack("m:2", "fails:5", after="seed"), seed)
    assert restore(shop).keys() == {"db", "web"}
    assert status_of(shop.store, shop.named("seed"), shop.now).cause is None


def test_release_that_ran_during_the_backup_continues():
    shop = Shop()
    shop.deploy(*stack("m:1", "web:1"))
    shop.send(*stack("m:5", "web:2"))
    shop.run(2)
    assert "migrate" not in restore(shop, seconds=8)
    assert shop.finish(2).state == State.SUCCEEDED
