"""Releases that do not work. The files have no health check and no `update_config`."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.lab.cluster import Cluster
from tests.support.lab.shop import HOST, SERVE, Shop, safe_cluster, web, with_migration
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

_IN_THE_STACKS_NETWORK = "$(grep -F $HOSTNAME /etc/hosts | cut -f1 | grep ^10.0)"
"""One of the addresses of a task's name. The engine lists them in any order."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with safe_cluster() as cluster:
        yield cluster


@pytest.fixture
def shop(cluster: Cluster, tmp_path: Path) -> Shop:
    return Shop(cluster, tmp_path)


def test_release_that_never_becomes_ready_gets_no_request_and_names_its_cause(shop: Shop) -> None:
    shop.deploy({"web": web("good", deploy={"replicas": 2})}, "--prune")
    tasks = shop.running()
    (shop.folder / "Dockerfile").write_text("FROM busybox\nRUN echo no such package && false\n")
    unbuildable = {key: value for key, value in web("bad", build=".").items() if key != "image"}
    faults = [
        (unbuildable, (), "the build for shop_web failed"),
        (web("bad", "exec sleep 600"), ("--timeout=30s",), "port 80"),
        (web("bad", SERVE.replace("-p 80", f"-p {_IN_THE_STACKS_NETWORK}:80")), ("--timeout=30s",), "0.0.0.0"),
        (web("bad", SERVE.replace("-p 80", "-p 127.0.0.1:80")), ("--timeout=30s",), "0.0.0.0"),
        (web("bad", "sleep 2; echo No module named coupons >&2; exit 3"), (), "| No module named coupons"),
    ]
    with shop.requests() as requests:
        for service, flags, cause in faults:
            output = shop.deploy({"web": service | {"deploy": {"replicas": 2}}}, *flags, exit_code=1)
            assert cause in output
            assert shop.running() == tasks
        requests.wait_for("good")
    assert (requests.failures, list(requests.bodies)) == ([], ["good"])


def test_release_that_only_changes_a_route_to_a_wrong_port_is_reverted(shop: Shop) -> None:
    shop.deploy({"web": web("good")}, "--prune")
    tasks, wrong = shop.running(), web("good") | {"x-routes": [{"host": HOST, "port": 81}]}
    for _ in range(2):  # the second time, the routers already know this server
        assert "leads to port 81" in shop.deploy({"web": wrong}, exit_code=1)
        assert (shop.releases()[0]["State"], shop.running()) == ("reverted", tasks)
    with shop.requests() as requests:
        requests.wait_for("good")


def test_release_that_crashes_when_it_is_ready_is_reverted_at_its_first_crash(shop: Shop) -> None:
    shop.deploy({"web": web("good")}, "--prune")
    crashing = SERVE.replace("exec httpd -f", "httpd") + "; sleep 10; echo out of memory; exit 9"
    with shop.requests() as requests:
        output = shop.deploy({"web": web("crashing", crashing)}, exit_code=1)
        requests.wait_for("good")
    assert requests.bodies["crashing"]
    assert "| out of memory" in output
    assert "failed while it served clients" in output
    assert "was reverted" in output
    (failed,) = (task for task in shop.cluster.tasks("shop_web") if "(9)" in task["Status"].get("Err", ""))
    assert shop.releases()[0]["Cause"]["TaskID"] == failed["ID"]
    assert "out of memory" in shop.cluster.pyswarm("m1", "service", "logs", failed["ID"])


def test_web_tasks_change_only_after_a_long_migration_has_succeeded(shop: Shop) -> None:
    shop.deploy(with_migration(web("1"), "true"))
    with shop.requests() as requests:
        shop.deploy(with_migration(web("2"), "sleep 45"))
        requests.wait_for("2")
    assert not requests.failures
    (migration,) = (task for task in shop.cluster.tasks("shop_migrate") if "sleep 45" in _command(task))
    (task,) = shop.cluster.running("shop_web")
    assert migration["Status"]["State"] == "complete"
    assert migration["Status"]["Timestamp"] < task["CreatedAt"]


def test_failed_migration_changes_no_web_task_and_runs_again_only_with_the_next_deployment(shop: Shop) -> None:
    shop.deploy(with_migration(web("1"), "true"))
    tasks, failing = shop.running(), with_migration(web("2"), "sleep 2; echo column exists; exit 1")

    def runs() -> set[str]:
        return {task["ID"] for task in shop.cluster.tasks("shop_migrate") if "column" in _command(task)}

    with shop.requests() as requests:
        assert "| column exists" in shop.deploy(failing, exit_code=1)
        first, count = runs(), requests.bodies["1"]
        wait_for("more than a restart delay has passed", lambda: requests.bodies["1"] > count + 150, timeout=300)
        assert runs() <= first
        assert "shop_migrate" in shop.deploy(failing, exit_code=1)
        assert runs() - first
    assert (requests.failures, list(requests.bodies), shop.running()) == ([], ["1"], tasks)


def _command(task: dict) -> str:
    return " ".join(task["Spec"]["ContainerSpec"]["Args"])
