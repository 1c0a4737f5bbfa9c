"""Releases with more services than one turn of the leader judges."""

import pytest

from core.model import ServiceSpec, TaskState
from core.settings import ready, updates
from core.settings.releases import Method, Progress, State
from manager.releases.judge.rounds import Rounds
from manager.releases.judge.service import ServiceJudge
from manager.releases.standing import Standing
from tests.support.memory.releases import methods_of, migration, server
from tests.support.memory.shop import Shop

MANY = 4
COUNT = 3 * MANY


@pytest.fixture(autouse=True)
def _few_are_many(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in ("steps", "judge.rounds"):
        monkeypatch.setattr(f"manager.releases.{module}.MANY_SERVICES", MANY)


def servers(image: str, count: int = COUNT, **fields: object) -> list[ServiceSpec]:
    return [server(f"s{number:02}", image, **fields) for number in range(count)]


def test_each_check_judges_only_some_services_and_all_get_their_specs(monkeypatch: pytest.MonkeyPatch) -> None:
    shop, times = Shop(), []
    standing = ServiceJudge.standing

    def counted(judge: ServiceJudge, routes: object) -> object:
        times.append(shop.now)
        return standing(judge, routes)

    monkeypatch.setattr(ServiceJudge, "standing", counted)
    for version in (1, 2):
        release = shop.deploy(migration(f"m:{version}"), *servers(f"web:{version}", after="migrate"))
        assert release.state == State.SUCCEEDED
    assert set(shop.images().values()) == {"m:2", "web:2"}
    assert max(map(times.count, times)) == MANY


@pytest.mark.parametrize("changes_leader", [False, True])
def test_failure_of_the_last_service_reverts_all(changes_leader: bool) -> None:
    shop = Shop()
    shop.deploy(*servers("web:1"), server("z", "web:1"))
    shop.send(*servers("web:2"), server("z", "fails:10"))
    shop.run(5)
    if changes_leader:
        shop.change_leader()
    release = shop.finish(2)
    assert (release.state, release.cause.service, set(shop.images().values())) == (State.REVERTED, "z", {"web:1"})


def test_service_keeps_its_standing_only_until_one_of_its_tasks_changes() -> None:
    shop, rounds = Shop(), Rounds()
    release = shop.deploy(*servers("web:1"))

    def turn(progress: Progress) -> list[Progress]:
        rounds.begin_turn(release)
        services = list(shop.store.services())
        return [rounds.standing(shop.store, item, lambda: Standing(progress), shop.now).progress for item in services]

    assert turn(Progress.DONE) == [Progress.DONE] * MANY + [Progress.UPDATING] * (COUNT - MANY)
    turn(Progress.DONE)
    assert (turn(Progress.DONE), rounds.is_complete) == ([Progress.DONE] * COUNT, True)
    for task in list(shop.store.tasks()):
        shop.report(task.id, TaskState.FAILED, 1)
    assert turn(Progress.FAILED) == [Progress.FAILED] * MANY + [Progress.UPDATING] * (COUNT - MANY)


@pytest.mark.parametrize(("count", "method"), [(2, Method.SWITCH), (3, Method.BATCHES)])
def test_too_many_servers_get_batches(monkeypatch: pytest.MonkeyPatch, count: int, method: Method) -> None:
    monkeypatch.setattr("manager.releases.plan.services._MAX_SWITCHES", 2)
    shop, labels = Shop(), {ready.LABEL: "80", updates.SWITCH: "true"}
    shop.deploy(*servers("web:1", count, labels=labels))
    assert set(methods_of(shop.send(*servers("web:2", count, labels=labels)).release).values()) == {method}
