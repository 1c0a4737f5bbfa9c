"""Single stalls and a drain with default settings, on three managers."""

import time
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.support.lab.cluster import Cluster, ignoring_errors, new_hosts
from tests.support.lab.engine_log import Container, EngineLog, recording
from tests.support.lab.shop import (
    HOST,
    SERVE,
    Requests,
    Shop,
    cgi,
    script,
    steady_requests,
    switching,
    web,
    with_migration,
)
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]

PORT = 8080
STALL = 30
"""Seconds. This is longer than a single task waits for its node, and shorter than a migration or cron run waits."""
EARLIEST_REPLACEMENT = 18
"""A single task waits 20 s. Its node's last heartbeat can be a period older than the stall."""


@pytest.fixture(scope="module")
def nodes() -> Iterator[Cluster]:
    with new_hosts(managers=3, workers=0) as cluster:
        cluster.form()
        yield cluster


@pytest.fixture
def shop(nodes: Cluster, tmp_path: Path) -> Iterator[Shop]:
    shop = Shop(nodes, tmp_path)
    yield shop
    nodes.wait_ready(len(nodes.hosts))
    shop.run("rm", "shop")


@pytest.fixture
def engines(nodes: Cluster, tmp_path: Path) -> Iterator[EngineLog]:
    with recording(nodes, tmp_path) as log:
        yield log
        print(*log.containers(), sep="\n")  # pytest shows this after a failure


def stall(cluster: Cluster, container: Container) -> None:
    with cluster.host(container.host).stalled():
        time.sleep(STALL)


def wait_until_ended(engines: EngineLog, service: str) -> Container:
    """Wait until the service's first container has ended, and return it."""
    wait_for(f"the first container of {service} ends", lambda: engines.of(service)[0].ended, timeout=120)
    return engines.of(service)[0]


def result_of(cluster: Cluster, container: Container) -> tuple[str, int]:
    """Wait until the managers know the end of the container's task. Return its state and exit code."""

    def final_status() -> Any:
        status = cluster.api("m1").get(f"/tasks/{container.task_id}")["Status"]
        return status if status["State"] in ("complete", "failed", "shutdown", "rejected") else None

    status = wait_for("the task's end is reported", ignoring_errors(final_status))
    return status["State"], status["ContainerStatus"]["ExitCode"]


def site(text: str) -> dict[str, Any]:
    """Return a start-first service with one replica, a route and a published port."""
    return switching(web("1", text)) | {"ports": [f"{PORT}:80"]}


@contextmanager
def visitors(cluster: Cluster, *paths: str) -> Iterator[None]:
    """Request each path from each node, on the route and on the published port. Fail if a request fails."""
    with ExitStack() as stack:
        by_target = {
            (host.name, port, path): stack.enter_context(steady_requests(host.address, port, name, path))
            for host in cluster.hosts
            for port, name in ((443, HOST), (PORT, ""))
            for path in paths
        }
        wait_for_responses(by_target.values())
        early = sum(len(one.failures) for one in by_target.values())
        print(f"{early} requests failed before the stall or drain")  # pytest shows this after a failure
        yield
        wait_for_responses(by_target.values())
    failures = [f"{target}: {Counter(one.failures)}" for target, one in by_target.items() if one.failures]
    assert not failures, "\n".join(failures)


def wait_for_responses(everyone: Iterable[Requests]) -> None:
    before = [(requests, requests.bodies.total()) for requests in everyone]
    wait_for("each visitor gets a response", lambda: all(one.bodies.total() > count for one, count in before), 120)


@pytest.mark.parametrize(
    ("seconds", "exit_code", "restart", "release_state"),
    [(STALL + 10, 0, "on-failure", "succeeded"), (10, 3, "no", "reverted")],
    ids=["succeeds_after_the_stall", "fails_in_the_stall"],
)
def test_migration_runs_once_and_its_result_decides_the_release(
    shop: Shop, engines: EngineLog, seconds: int, exit_code: int, restart: str, release_state: str
) -> None:
    services = with_migration(web("1"), f"sleep {seconds}; exit {exit_code}")
    services["migrate"]["restart"] = restart
    shop.write(services)
    with shop.start("deploy", "--resolve-image=never", "--rollback-on-failure", "--timeout=3m", "shop") as command:
        stall(shop.cluster, engines.wait_for("shop_migrate"))
        output = command.communicate()[0]
    print(output)

    runs = [(run.stopped, run.exit_code) for run in engines.of("shop_migrate")]
    assert runs == [(None, exit_code)]
    assert shop.releases()[0]["State"] == release_state
    assert command.returncode == (1 if exit_code else 0)
    if exit_code:
        assert f"exit ({exit_code})" in output


def test_cron_run_that_ends_in_the_stall_is_not_repeated_and_its_result_counts(shop: Shop, engines: EngineLog) -> None:
    once = time.strftime("%S %M %H * * *", time.gmtime(time.time() + 20))
    shop.deploy({"report": script("sleep 10") | {"x-cron": once}})
    stall(shop.cluster, engines.wait_for("shop_report"))
    run = wait_until_ended(engines, "shop_report")

    assert (run.stopped, run.exit_code) == (None, 0)
    assert result_of(shop.cluster, run) == ("complete", 0)

    def ended_run() -> Any:
        found = shop.cluster.api("m1").get("/services/shop_report")["Cron"]["Run"]
        return found if "EndedAt" in found else None

    assert wait_for("the run has ended", ignoring_errors(ended_run))["Result"] == "succeeded"
    assert len(engines.of("shop_report")) == 1


def test_single_stop_first_task_waits_for_its_node_and_is_then_replaced(shop: Shop, engines: EngineLog) -> None:
    shop.deploy({"worker": script("exec sleep 1d")})
    old = engines.wait_for("shop_worker")
    with shop.cluster.host(old.host).stalled():
        began = time.time()
        time.sleep(STALL)
        new = engines.wait_for("shop_worker", 2)
    print(f"replaced after {new.started - began:.1f} s")

    assert new.started - began >= EARLIEST_REPLACEMENT
    wait_until_ended(engines, "shop_worker")
    assert [container.task_id for container in engines.of("shop_worker") if container.ended is None] == [new.task_id]


def test_start_first_task_serves_until_its_slow_replacement_is_ready(shop: Shop, engines: EngineLog) -> None:
    start_seconds = STALL + 15
    shop.deploy({"web": site(f"sleep {start_seconds}; {SERVE}")})
    with visitors(shop.cluster, "/"):
        stall(shop.cluster, engines.wait_for("shop_web"))
        wait_for("one of the two tasks ends", lambda: any(one.ended for one in engines.of("shop_web")), timeout=120)

    old, new = engines.of("shop_web")
    if old.stopped is not None:  # the cluster may also keep it, and remove the replacement
        assert old.stopped >= new.started + start_seconds
        assert new.stopped is None


def test_drain_fails_no_request_of_a_start_first_service_with_one_replica(shop: Shop, engines: EngineLog) -> None:
    service = site("sleep 3; " + cgi("sleep ${QUERY_STRING:-0}; echo; echo done"))
    shop.deploy({"web": service})
    drained = engines.wait_for("shop_web").host
    try:
        with visitors(shop.cluster, "/", "/cgi-bin/index.cgi?12"):
            shop.cluster.pyswarm("m1", "node", "update", "--availability", "drain", drained)
            wait_until_ended(engines, "shop_web")
    finally:
        shop.cluster.pyswarm("m1", "node", "update", "--availability", "active", drained)

    _old, new = engines.of("shop_web")
    assert (new.host != drained, new.stopped) == (True, None)


def test_backend_keeps_its_database_while_their_daemon_is_silent_for_longer_than_the_grace_period(
    shop: Shop, engines: EngineLog
) -> None:
    database = script(SERVE, volumes=["data:/www"], environment={"VERSION": "rows"}, expose=[80])
    backend = site(cgi('if rows=$(timeout 5 wget -qO- db); then echo; echo $rows; else echo "Status: 500"; echo; fi'))
    other = shop.cluster.hosts[-1].name
    home = shop.cluster.hosts[-2].name
    for service in (database, backend):
        service["deploy"] = {"placement": {"constraints": ["node.labels.shop==yes"]}}
    shop.cluster.pyswarm("m1", "node", "update", "--label-add", "shop=yes", home)
    shop.deploy({"db": database, "web": backend}, volumes={"data": {}})
    shop.cluster.pyswarm("m1", "node", "update", "--label-add", "shop=yes", other)
    with visitors(shop.cluster, "/"), shop.cluster.host(home).stalled():
        time.sleep(STALL + 15)
        explanation = shop.cluster.pyswarm("m1", "service", "explain", "shop_web", check=False)

    assert f"as long as only the daemon of {home} is silent" in explanation
    assert [container.stopped for container in (engines.of("shop_web")[0], *engines.of("shop_db"))] == [None, None]
