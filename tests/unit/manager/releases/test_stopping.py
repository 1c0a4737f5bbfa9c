"""A stopped service keeps its spec, and has no tasks until a start or a deployment."""

from dataclasses import replace

import pytest

from core.errors import PyswarmError
from core.model import CronResult, RestartCondition, RestartPolicy, ServiceMode, TaskState
from core.settings.cron import CRON
from core.settings.releases import Outcome, Revert, State
from core.settings.sidecars import SIDECAR_OF
from manager.diagnosis.status import Phase, status_of
from manager.releases.stopping import start_services, stop_services
from manager.rules.tasks import is_live
from tests.support.memory.releases import migration, server
from tests.support.memory.shop import Shop


def specs(web: str = "web:1", migrate: str = "m:1"):
    """Return a stack whose `web` needs the database only through its migration."""
    needs_db = server("", "", needs="db").depends_on
    return server("db", "slow:5"), replace(migration(migrate), depends_on=needs_db), server("web", web, 2, "migrate")


def deployed(*services, changes_leader: bool = False) -> Shop:
    shop = Shop(changes_leader=changes_leader)
    assert shop.deploy(*(services or specs())).state == State.SUCCEEDED
    shop.started.clear()
    return shop


def stop(shop: Shop, *names: str) -> None:
    shop.write(lambda tx: stop_services(tx, "shop", names, "ann", shop.now))
    shop.run(5)


def start(shop: Shop, *names: str, seconds: int = 15) -> None:
    shop.write(lambda tx: start_services(tx, "shop", names, "ann", shop.new_id, shop.now))
    shop.run(seconds)


def live(shop: Shop) -> list[str]:
    return sorted(f"{task.service_name}.{task.slot}" for task in shop.store.tasks() if is_live(task))


def phases(shop: Shop) -> dict[str, Phase]:
    statuses = {item.spec.name: status_of(shop.store, item, shop.now) for item in shop.store.services()}
    assert [item for status in statuses.values() for item in status.findings if item.is_problem] == []
    return {name: status.phase for name, status in statuses.items()}


@pytest.mark.parametrize("changes_leader", [False, True])
def test_database_stops_last_and_starts_first_and_the_migration_stays_complete(changes_leader: bool):
    shop = deployed(changes_leader=changes_leader)
    shop.keeps_running.update(shop.serving("web"))
    stop(shop)
    assert (live(shop), phases(shop)["web"]) == (["db.1"], Phase.STOPPING)
    shop.keeps_running.clear()
    shop.run(5)
    assert phases(shop) == {"db": Phase.STOPPED, "migrate": Phase.COMPLETE, "web": Phase.STOPPED}
    start(shop, "web", seconds=3)
    assert shop.started == [("db", "slow:5")]
    shop.run(10)
    assert shop.started[1:] == [("web", "web:1")] * 2
    assert shop.send(*specs()).outcome == Outcome.UNCHANGED


def test_task_that_never_ends_does_not_keep_the_database_running():
    shop = deployed()
    shop.keeps_running.update(shop.serving("web"))
    stop(shop)
    shop.run(60)
    assert live(shop) == []


def test_all_kinds_of_servers_stop_and_get_their_tasks_again():
    plain = server("once", "once:1")
    shop = deployed(
        replace(plain, task=replace(plain.task, restart=RestartPolicy(RestartCondition.NONE))),
        server("agent", "agent:1", None, mode=ServiceMode.GLOBAL),
        server("shop_web", "web:1", 2),
        server("shop_proxy", "proxy:1", labels={SIDECAR_OF: "web"}, update=None),
    )
    before = live(shop)
    with pytest.raises(PyswarmError, match="it is a sidecar: stop shop_web"):
        stop(shop, "shop_proxy")
    stop(shop)
    assert set(phases(shop).values()) == {Phase.STOPPED}
    assert {task.stop_reason for task in shop.store.tasks()} == {"service-stopped"}
    start(shop)
    assert (live(shop), set(phases(shop).values())) == (before, {Phase.RUNNING})


def test_slots_keep_their_numbers():
    shop = deployed(server("web", "web:1", 3))
    shop.report(next(task.id for task in shop.store.tasks() if task.slot == 1), TaskState.FAILED, 1)
    shop.update(shop.named("web").id, server("web", "web:1", 2))
    stop(shop)
    start(shop)
    assert live(shop) == ["web.2", "web.3"]


def test_cron_job_ends_its_run_and_skips_its_times():
    job = migration("m:600", "report", is_job=True)
    shop = deployed(replace(job, labels={**job.labels, CRON: "* * * * *"}))
    shop.run(65)
    stop(shop)
    shop.run(130)
    assert (live(shop), shop.named("report").cron.run.result) == ([], CronResult.STOPPED)
    start(shop, seconds=65)
    cron = shop.named("report").cron
    assert (len(shop.started), cron.missed, cron.last_failure) == (2, None, None)


@pytest.mark.parametrize("replicas", [1, 3])
def test_rollback_and_scaling_take_effect_at_the_start(replicas: int):
    shop = deployed()
    shop.deploy(*specs("web:2"))
    stop(shop, "web")
    shop.started.clear()
    assert shop.deploy(is_rollback=True).state == State.SUCCEEDED
    shop.update(shop.named("web").id, replace(shop.named("web").spec, replicas=replicas))
    shop.run(10)
    assert live(shop) == ["db.1"]
    start(shop, seconds=30)
    assert (shop.started, phases(shop)["web"]) == ([("web", "web:1")] * replicas, Phase.RUNNING)


@pytest.mark.parametrize("policy", [{}, {"is_safe": False, "revert": Revert.NEVER}])
def test_deployment_starts_only_the_new_version_after_its_dependencies(policy: dict):
    shop = deployed()
    stop(shop)
    number = shop.send(*specs("web:2", "m:2")[1:], **policy).release.number
    shop.run(3)
    assert shop.started == [("db", "slow:5")]
    assert shop.finish(number).state == State.SUCCEEDED
    assert [image for _, image in shop.started] == ["slow:5", "m:2", "web:2", "web:2"]


@pytest.mark.parametrize("images", [("fails:1", "m:1"), ("web:2", "fails:1")])
def test_failed_deployment_stops_the_stack_again_and_the_old_version_can_start(images: tuple[str, str]):
    shop = deployed()
    stop(shop)
    assert shop.deploy(*specs(*images)).state == State.REVERTED
    shop.run(10)
    assert (live(shop), ("web", "web:1") in shop.started) == ([], False)
    shop.started.clear()
    start(shop, seconds=40)
    assert [image for _, image in shop.started] == ["slow:5", "web:1", "web:1"]
    assert status_of(shop.store, shop.named("web"), shop.now).phase is Phase.RUNNING


def test_refusals_say_what_to_do():
    shop = deployed()
    with pytest.raises(PyswarmError, match="has no service other"):
        stop(shop, "other")
    stop(shop)
    with pytest.raises(PyswarmError, match="pyswarm start shop"):
        shop.send(is_restart=True)
    shop.send(*specs())
    with pytest.raises(PyswarmError, match="pyswarm stack cancel shop"):
        stop(shop)
