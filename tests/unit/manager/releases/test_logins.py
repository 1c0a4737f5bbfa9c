"""A new registry login is no new version of a service. The id UPD_02 refers to docs/internals/swarm-behaviour.md."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from core.codec import unpack_tasks
from core.model import RestartCondition, RestartPolicy, ServiceMode, ServiceSpec, TaskState, UpdateConfig, UpdateState
from core.settings.releases import Outcome, Revert, State
from manager.dispatcher.assignments import NodeAssignments
from manager.orchestrator.update_status import state_of
from manager.rules.logins import login_of, with_login
from manager.rules.releases import is_past_watch
from tests.support.memory.releases import migration, release_of, request_for, server, submit
from tests.support.memory.shop import Shop
from tests.support.memory.small_cluster import spec

Renew = Callable[[Shop, str], None]


def update_services(shop: Shop, login: str) -> None:
    for service in list(shop.store.services()):
        shop.update(service.id, with_login(service.spec, login))


def deploy_again(shop: Shop, login: str) -> None:
    result = shop.send(*(with_login(service.spec, login) for service in shop.store.services()))
    assert result.outcome != Outcome.CREATED


both_commands = pytest.mark.parametrize("renew", [update_services, deploy_again])


def sent_logins(shop: Shop) -> dict[str, str]:
    """Return the login that the nodes get for each live task, by its id."""
    logins = {}
    for node in shop.store.nodes():
        (message,) = NodeAssignments(node.id).next(shop.store, lambda task: True, lambda task: True)
        for task in unpack_tasks(message.tasks):
            if task.status.state <= TaskState.RUNNING:
                logins[task.id] = task.spec.container.registry_auth
    return logins


def with_old_login(*specs: ServiceSpec) -> list[ServiceSpec]:
    return [with_login(item, "old") for item in specs]


@both_commands
def test_UPD_02_new_login_restarts_no_task_and_reaches_later_ones(renew: Renew) -> None:
    shop = Shop()
    shop.deploy(*with_old_login(server("web", "web:1", replicas=2)))
    first, second = shop.live(shop.named("web").id)
    renew(shop, "new")
    shop.change_leader()
    shop.report(first.id, TaskState.FAILED, 1)
    shop.run(10)
    (later,) = [task for task in shop.live(first.service_id) if task.id != second.id]
    assert sent_logins(shop)[later.id] == "new"


@both_commands
def test_rollback_after_a_new_login_restores_the_version_before_and_keeps_the_login(renew: Renew) -> None:
    shop = Shop()
    shop.deploy(*with_old_login(server("web", "web:1")))
    shop.deploy(*with_old_login(server("web", "web:2")))
    renew(shop, "new")
    shop.roll_back(shop.named("web").id)
    shop.run(30)
    assert shop.images() == {"web": "web:1"}
    assert set(sent_logins(shop).values()) == {"new"}


def test_previous_spec_of_another_registry_keeps_its_login() -> None:
    shop = Shop()
    web = shop.create(with_login(spec(image="a.example/web"), "of a"))
    shop.update(web.id, with_login(spec(image="b.example/web"), "of b"))
    update_services(shop, "new of b")
    assert login_of(shop.service(web.id).previous_spec) == "of a"


@both_commands
def test_new_login_resumes_no_paused_update(renew: Renew) -> None:
    shop = Shop()
    good, bad = (server("web", image, replicas=5, update=UpdateConfig()) for image in ("web:1", "fails:1"))

    def running_old_tasks() -> list[str]:
        return [task.id for task in shop.running(shop.named("web").id) if task.spec.container.image == "web:1"]

    shop.deploy(good)
    shop.send(bad, is_safe=False, revert=Revert.NEVER)
    shop.run(30)
    before = running_old_tasks()
    for number in range(4):
        renew(shop, f"login {number}")
        shop.run(30)
    web = shop.named("web")
    assert state_of(web) is UpdateState.PAUSED
    assert running_old_tasks() == before != []
    assert state_of(shop.update(web.id, web.spec)) is not UpdateState.PAUSED


@both_commands
def test_new_login_runs_no_job_again(renew: Renew) -> None:
    shop = Shop()
    shop.deploy(migration("m:1", is_job=True), server("web", "web:1"))
    renew(shop, "new")
    shop.run(10)
    assert shop.started.count(("migrate", "m:1")) == 1


def test_forced_update_with_a_new_login_runs_a_job_again() -> None:
    shop = Shop()
    shop.deploy(job := migration("m:1", is_job=True))
    shop.update(shop.named("migrate").id, with_login(replace(job, task=replace(job.task, force_update=1)), "new"))
    shop.run(10)
    assert shop.started.count(("migrate", "m:1")) == 2


def test_deployment_with_a_new_login_repeats_a_failed_migration() -> None:
    shop = Shop()
    shop.deploy(migration("missing:1"))
    assert shop.send(with_login(migration("missing:1"), "new")).outcome == Outcome.CREATED


@pytest.mark.parametrize("seconds", [1, 5, 12, 20])
@pytest.mark.parametrize(("image", "end"), [("web:2", State.SUCCEEDED), ("fails:12", State.REVERTED)])
def test_release_goes_on_with_a_new_login(seconds: int, image: str, end: State) -> None:
    shop = Shop()
    shop.deploy(*with_old_login(migration("m:1"), server("web", "web:1", after="migrate")))
    shop.send(*with_old_login(migration("m:3"), server("web", image, after="migrate")))
    shop.run(seconds)
    update_services(shop, "new")
    assert shop.finish(2).state == end
    assert shop.started.count(("migrate", "m:3")) == 1
    assert {login_of(service.spec) for service in shop.store.services()} == {"new"}
    assert set(sent_logins(shop).values()) == {"new"}


def test_deployment_that_joins_a_release_stores_its_login() -> None:
    shop = Shop()
    shop.deploy(*with_old_login(server("web", "web:1")))
    shop.send(*with_old_login(server("web", "web:2")))
    result = submit(shop, request_for(with_login(server("web", "web:2"), "new")))
    assert (result.outcome, [item.name for item in result.objects]) == (Outcome.JOINED, ["web"])
    shop.finish(2)
    assert (release_of(shop, 2).state, set(sent_logins(shop).values())) == (State.SUCCEEDED, {"new"})


def test_deployment_of_a_new_login_does_not_end_a_release_early() -> None:
    shop = Shop()
    shop.deploy(server("web", "web:1"), server("cache", "cache:1"))
    shop.keeps_running.update(task.id for task in shop.live(shop.named("web").id))
    shop.send(server("web", "web:2"), prune=True)
    while not is_past_watch(release_of(shop, 2)):
        shop.run(1)
    result = submit(shop, request_for(with_login(server("web", "web:2"), "new"), prune=True))
    assert (result.outcome, release_of(shop, 2).state) == (Outcome.JOINED, State.RUNNING)
    assert (shop.images()["cache"], login_of(shop.named("web").spec)) == ("cache:1", "new")


@pytest.mark.parametrize("mode", ServiceMode)
@pytest.mark.parametrize(
    "restart", [None, RestartPolicy(RestartCondition.NONE), RestartPolicy(RestartCondition.ON_FAILURE, max_attempts=2)]
)
def test_rejected_task_tries_again_with_the_new_login(mode: ServiceMode, restart: RestartPolicy | None) -> None:
    shop = Shop()
    replicas = 1 if mode is ServiceMode.REPLICATED else None
    web = shop.create(with_login(spec(replicas, mode=mode, image="missing:1", restart=restart), "old"))
    shop.run(140)
    assert not shop.live(web.id)
    update_services(shop, "new")
    assert set(sent_logins(shop).values()) == {"new"}
