"""A release runs its smoke tests against the new tasks, while visitors still get the old ones."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.codec import load
from core.errors import ServiceRefused
from core.model import (
    ContainerStatus,
    EndpointMode,
    EndpointSpec,
    NetworkUpdate,
    PortConfig,
    ServiceSpec,
    Task,
    TaskState,
)
from core.model.requests import RequestOutcome
from core.model.routes import Route
from core.model.status import StatusCode
from core.settings import canary, smoke_tests, updates
from core.settings.releases import Cause, Revert, SmokeState, State
from core.settings.routes import route_labels
from manager.diagnosis import of_service
from manager.diagnosis.releases import of_releases
from manager.networks.network_state import NetworkTable, NodeNetworks
from manager.notifications.causes import Problem
from manager.notifications.texts import of_problem
from manager.releases.steps import cancel_release
from manager.routing.holds import is_held
from tests.support.memory.releases import SAFE_UPDATE, release_of
from tests.support.memory.site import Site, app
from tests.support.memory.site_specs import ONE_AT_A_TIME, STOP_FIRST, smoke
from worker.network.dns.zones import dns_clients, zones
from worker.network.state import merged

NO_SWITCH = {"labels": {updates.SWITCH: "false"}}
METHODS = {
    "switch": {},
    "batches": NO_SWITCH | {"update": replace(SAFE_UPDATE, parallelism=1)},
    "canary": {"labels": {canary.FAMILY.first_label: "50,100", f"{canary.FAMILY.prefix}interval": "5s"}},
    "stop-first in turns": NO_SWITCH | {"update": ONE_AT_A_TIME},
    "stop-first": NO_SWITCH | {"update": STOP_FIRST, "replicas": 1},
}


def web(image: str, replicas: int = 2, **fields) -> ServiceSpec:
    return app("web", image, replicas, host="shop.test", port=8080, **fields)


def deployed(*specs: ServiceSpec) -> Site:
    site = Site()
    assert site.deploy(*specs).state == State.SUCCEEDED
    site.seen.clear()
    site.started.clear()
    return site


def run_until(site: Site, condition: Callable[[], object]) -> None:
    for _ in range(100):
        if condition():
            return
        site.run(1)
    raise AssertionError("the condition was not met")


def running_test(site: Site) -> Task:
    run_until(site, lambda: site.named("smoke") and site.serving("smoke"))
    return site.task(site.serving("smoke")[0])


def runs(site: Site, name: str = "smoke") -> int:
    return sum(service == name for service, _ in site.started)


def visited(site: Site) -> set[str]:
    return {image for seen in site.seen for images in seen for image in images}


def member(site: Site, number: int, name: str):
    return next(item for item in release_of(site, number).services if item.name == name)


def end(site: Site, task: Task, **fields) -> None:
    site.report_status(task.node_id, task.id, replace(task.status, state=TaskState.FAILED, **fields))


@pytest.mark.parametrize("method", METHODS)
def test_version_that_fails_its_test_reaches_no_client(method: str):
    site = deployed(web("web:1", **METHODS[method]), smoke())
    site.send(web("web:2", **METHODS[method]), smoke("fails:3"))
    test = running_test(site)
    assert method.startswith(member(site, 2, "web").plan.method)
    assert set(site.reached_by(test, "web")) == {"web:2"}
    assert "web:2" not in (*site.of_name("web"), *site.fallback_of_route())
    assert is_held(site.store, site.named("web")) if method == "stop-first" else site.of_route()
    release = site.finish(2)
    assert (release.state, release.cause.code, release.cause.service) == (
        State.REVERTED,
        Cause.SMOKE_TEST_FAILED,
        "smoke",
    )
    assert (visited(site), runs(site), set(site.of_route())) == ({"web:1"}, 1, {"web:1"})


@pytest.mark.parametrize("method", METHODS)
@pytest.mark.parametrize("changes_leader", [False, True])
def test_visitors_get_the_new_version_after_one_run(method: str, changes_leader: bool):
    site = deployed(web("web:1", **METHODS[method]), smoke())
    site._changes_leader = changes_leader  # after each log entry
    site.send(web("web:2", **METHODS[method]), smoke())
    test = running_test(site)
    run_until(site, lambda: "web:2" in visited(site))
    assert site.task(test.id).status.state is TaskState.COMPLETE
    assert site.now - site.task(test.id).status.timestamp <= SECOND
    site._changes_leader = False
    for _ in range(15 if method == "canary" else 0):
        site.report_requests(site.named("web").id, [RequestOutcome.SUCCESS] * 20, is_canary=True)
        site.run(1)
    assert (site.finish(2).state, member(site, 2, "smoke").smoke_test) == (State.SUCCEEDED, SmokeState.PASSED)
    assert (runs(site), set(site.of_route())) == (1, {"web:2"})


@pytest.mark.parametrize("depends_on", ["api", ""])
@pytest.mark.parametrize("method", ["switch", "batches", "stop-first in turns"])
def test_request_of_the_test_stays_in_the_new_version(method: str, depends_on: str):
    def stack(version: int) -> tuple[ServiceSpec, ...]:
        return app("api", f"api:{version}", 2, **METHODS[method]), web(f"web:{version}", needs=depends_on), smoke()

    site = deployed(*stack(1))
    site.send(*stack(2))
    running_test(site)
    for task in site.running(site.named("web").id):
        assert set(site.reached_by(task, "api")) == {task.spec.container.image.replace("web", "api")}
    site.run_until_change()
    assert set(site.of_name("api")) == {"api:2"}
    assert site.finish(2).state == State.SUCCEEDED


def test_names_without_a_virtual_ip_lead_only_the_test_to_new_tasks():
    def api(image: str) -> ServiceSpec:
        return replace(app("api", image, 2), endpoint=EndpointSpec(mode=EndpointMode.DNSRR))

    def resolved(client: Task, name: str) -> set[str]:
        networks = {}
        for message in NodeNetworks(client.node_id).next(NetworkTable(site.store, site.store.index)):
            networks = merged(networks, load(NetworkUpdate, message))
        records = {zone.id: zone.records for zone in zones(networks, client.node_id)}
        (asking,) = (item for item in dns_clients(networks, client.node_id, {}, {}) if item.address == address(client))
        found = next(records[key][name] for key in asking.zone_ids if name in records.get(key, ()))
        return {task.spec.container.image for task in site.running(site.named("api").id) if address(task) in found}

    def address(task: Task) -> str:
        return task.addresses[0].address.partition("/")[0]

    site = deployed(api("api:1"), app("other", "other:1"), smoke("m:3", "api"))
    site.send(api("api:2"))
    test, other = running_test(site), site.task(site.serving("other")[0])
    assert resolved(test, "api") == resolved(test, "tasks.api") == {"api:2"}
    assert resolved(other, "api") == {"api:1"}


def test_service_behind_an_unchanged_one_is_tested_after_its_switch():
    site = deployed(app("api", "api:1", 2), web("web:1", needs="api"), smoke())
    site.send(app("api", "api:2", 2))
    assert "only through an unchanged service" in member(site, 2, "api").untested
    running_test(site)
    assert set(site.of_name("api")) == {"api:2"}


def test_plan_advises_no_dependency_that_would_not_help():
    site = deployed(app("db", "db:1", **METHODS["stop-first"]), web("web:1", needs="db"), smoke())
    site.send(app("db", "db:2", **METHODS["stop-first"]))
    assert member(site, 2, "db").untested == "because it stops first, and no route lets its clients wait"


def test_database_does_not_wait_for_the_test():
    site = deployed(app("db", "db:1", **METHODS["stop-first"]), web("web:1", needs="db"), smoke())
    site.send(app("db", "db:2", **METHODS["stop-first"]), web("web:2", needs="db"))
    assert "stops first" in member(site, 2, "db").untested
    running_test(site)
    assert (site.of_name("db"), visited(site)) == (["db:2"], {"web:1"})


def test_waiting_requests_go_to_the_untested_task_before_their_hold_ends():
    site = deployed(web("web:1", **METHODS["stop-first"]), smoke())
    site.send(web("web:2", **METHODS["stop-first"]), smoke("m:60"))
    assert "outlast the 30s" in member(site, 2, "web").untested
    run_until(site, lambda: not site.of_route())
    stopped_at = site.now
    site.run_until_change()
    assert (site.of_route(), 20 * SECOND < site.now - stopped_at < 30 * SECOND) == (["web:2"], True)
    assert site.finish(2).state == State.SUCCEEDED


def test_renamed_service_takes_over_after_the_test():
    site = deployed(web("web:1"), smoke())
    release = site.deploy(replace(web("web:2"), name="front"), smoke("fails:3", "front"), prune=True)
    assert (release.state, visited(site)) == (State.REVERTED, {"web:1"})


def test_only_changes_of_the_test_and_of_its_dependencies_run_it():
    site = deployed(app("db", "db:1"), web("web:1", needs="db"), app("other", "other:1"), smoke())
    assert site.send(smoke()).release is None
    for spec, total in ((app("other", "other:2"), 0), (app("db", "db:2"), 1), (smoke("m:2"), 2)):
        assert (site.deploy(spec).state, runs(site)) == (State.SUCCEEDED, total)
    assert site.deploy(is_restart=True).state == site.deploy(is_rollback=True, rollback_to=1, run_jobs=True).state
    assert (runs(site), site.images()["db"]) == (2, "db:1")


def test_all_tests_must_pass():
    site = deployed(web("web:1"), smoke("m:1"), smoke("m:1", name="second"), smoke("m:1", name="third"))
    release = site.deploy(web("web:2"), smoke("fails:5", name="second"), smoke("m:500", name="third"))
    assert (release.cause.service, visited(site), site.serving("third")) == ("second", {"web:1"}, [])


def test_first_release_stays_after_a_failed_test():
    site = Site()
    release = site.deploy(web("slow:5"), smoke("fails:1"))
    assert (release.state, release.cause.code, runs(site)) == (State.FAILED, Cause.SMOKE_TEST_FAILED, 1)
    assert site.of_route() == ["slow:5"] * 2
    assert site.deploy(smoke()).state == State.SUCCEEDED


@pytest.mark.parametrize("options", [{"revert": Revert.NEVER}, {"revert": Revert.NEVER, "is_safe": False}])
def test_without_a_revert_the_test_runs_once_the_new_version_serves(options: dict):
    site = deployed(web("web:1"), smoke())
    site.send(web("web:2"), smoke("fails:3"), **options)
    running_test(site)
    assert (site.of_route(), site.finish(2).state) == (["web:2"] * 2, State.FAILED)


@pytest.mark.parametrize("method", METHODS)
def test_superseding_release_tests_the_tasks_that_it_inherits(method: str):
    site = deployed(web("web:1", **METHODS[method]), smoke())
    site.send(web("web:2", **METHODS[method]), smoke("m:500"))
    first = running_test(site)
    site.send(web("web:2", **METHODS[method]), smoke("fails:3"))
    run_until(site, lambda: first.id not in site.serving("smoke"))
    assert set(site.reached_by(running_test(site), "web")) == {"web:2"}
    assert (site.finish(3).state, visited(site)) == (State.REVERTED, {"web:1"})


@pytest.mark.parametrize("method", METHODS)
@pytest.mark.parametrize("way", ["cancel", "rollback"])
def test_interrupted_release_leaves_its_version_unseen(method: str, way: str):
    site = deployed(web("web:1", **METHODS[method]), smoke())
    site.send(web("web:2", **METHODS[method]), smoke("m:500"))
    running_test(site)
    if way == "cancel":
        site.write(lambda tx: cancel_release(tx, "shop", "ann"))
    else:
        site.send(is_rollback=True)
    site.run(40)
    assert (visited(site), set(site.running_images("web")), site.serving("smoke")) == ({"web:1"}, {"web:1"}, [])


def test_skipping_takes_over_from_a_release_whose_test_hangs():
    site = deployed(web("web:1"), smoke("m:50"))
    site.send(web("web:2"))
    running_test(site)
    assert site.deploy(web("web:2"), skips_tests=True).state == State.SUCCEEDED
    assert (member(site, 3, "smoke").smoke_test, runs(site), site.of_route()) == (SmokeState.SKIPPED, 1, ["web:2"] * 2)


def test_no_task_waits_after_a_user_has_ended_the_release():
    site = deployed(web("web:1", **METHODS["batches"]), smoke())
    site.send(web("web:2", **METHODS["batches"]), smoke("m:500"))
    site.remove_service(running_test(site).service_id)
    site.run(30)
    assert (release_of(site, 2).state, site.of_route()) == (State.SUPERSEDED, ["web:2"] * 2)


@pytest.mark.parametrize("faults", [1, 2])
def test_test_gets_one_more_try_if_its_node_restarts(faults: int):
    site = deployed(web("web:1"), smoke())
    site.send(web("web:2"))
    for _ in range(faults):
        end(site, running_test(site), code=StatusCode.HOST_RESTARTED, container=ContainerStatus("c", exit_code=255))
    assert (site.finish(2).state, runs(site)) == (State.SUCCEEDED if faults == 1 else State.REVERTED, 2)


def test_test_on_a_lost_node_runs_again_after_the_grace_period():
    site = deployed(web("web:1"), smoke())
    site.send(web("web:2"))
    first = running_test(site)
    site.keeps_running.add(first.id)
    site.miss_heartbeats(first.node_id)
    site.keeps_running.update(task.id for task in site.store.tasks_of_node(first.node_id))
    run_until(site, lambda: runs(site) == 2)
    assert site.finish(2).state == State.SUCCEEDED


def test_failure_is_reported_once_with_its_output_and_without_values():
    server = web("web:1")
    container = replace(server.task.container, env=("PASSWORD=hunter22",))
    site = deployed(replace(server, task=replace(server.task, container=container)), smoke())
    site.send(web("web:2"))
    end(site, running_test(site), err="task: non-zero exit (22)", output="GET /orders\nlogin with hunter22 failed")
    assert site.finish(2).cause.output == "GET /orders\nlogin with hunter22 failed"
    assert not any(item.is_problem for item in of_service(site.store, site.named("smoke"), site.now))
    message = of_problem(site.store, Problem("stack shop", findings=list(of_releases(site.store, site.now))))
    assert "| GET /orders\n| login with *** failed" in message.body


@pytest.mark.parametrize(
    ("specs", "reason"),
    [
        ([replace(smoke(), depends_on=())], "name those that it calls"),
        ([replace(smoke(), endpoint=EndpointSpec(ports=(PortConfig(target_port=80),)))], "serves no clients"),
        ([replace(smoke(), labels=smoke().labels | route_labels([Route("a.test", port=80)]))], "serves no clients"),
        ([replace(smoke(), replicas=2)], "one task that runs once"),
        ([smoke(), app("other", "other:1", after="smoke")], "remove the dependency"),
        ([replace(smoke(), labels=smoke().labels | {smoke_tests.TIMEOUT: "soon"})], "invalid duration"),
    ],
)
def test_test_that_cannot_work_is_refused(specs: list[ServiceSpec], reason: str):
    with pytest.raises(ServiceRefused, match=reason):
        Site().send(web("web:1"), *specs)
