"""When a deployment ends, and what it says about a release that is neither good nor reverted."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.shop import HOST, SERVE, Shop, script, steady_requests, switching, web
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]

_SCRIPT = "/static/main.js"
_WRITE_SCRIPT = f"mkdir -p /www/static; echo script > /www{_SCRIPT}"
_FINDING = "was kept although paths became worse"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_hosts(1, 0) as cluster:
        cluster.form()
        yield cluster


@pytest.fixture
def shop(cluster: Cluster, tmp_path: Path) -> Iterator[Shop]:
    yield (shop := Shop(cluster, tmp_path))
    shop.run("rm", "shop")


def test_first_deployment_that_only_crashes_shows_the_output_once(shop: Shop) -> None:
    services = {"web": web("1"), "worker": script("echo No module named jobs; exit 1")}
    output = shop.deploy(services, exit_code=1)
    assert (output.count("| No module named jobs"), shop.releases()[0]["Cause"]["Code"]) == (1, "task-failed")


def test_release_without_scripts_is_reverted_if_strict_and_else_a_finding_until_they_work(shop: Shop) -> None:
    shop.deploy({"web": web("2", f"{_WRITE_SCRIPT}; {SERVE}")}, "--prune")
    address = shop.cluster.host("m1").address
    with steady_requests(address) as pages, steady_requests(address, path=_SCRIPT) as scripts:
        for _ in range(10):
            scripts.wait_for("script")
        output = shop.deploy({"web": switching(web("3"))}, "--strict", exit_code=1)
        assert ("the release is strict" in output, f"GET {_SCRIPT}" in output) == (True, True)
        pages.wait_for("2")

        assert "but paths became worse" in shop.deploy({"web": switching(web("3"))})
        assert shop.releases()[0]["State"] == "succeeded"
        assert _FINDING in shop.cluster.pyswarm("m1", "explain")

        shop.cluster.pyswarm("m1", "exec", "shop_web", "sh", "-c", _WRITE_SCRIPT)
        wait_for("the finding ends", lambda: _FINDING not in shop.cluster.pyswarm("m1", "explain"))


def test_until_live_ends_with_the_new_version_and_the_cluster_still_reverts_it(shop: Shop) -> None:
    watched = {"update_config": {"monitor": "10m"}}
    shop.deploy({"web": web("4")}, "--prune")
    with steady_requests(shop.cluster.host("m1").address) as pages:
        output = shop.deploy({"web": web("5", deploy=watched, init=True)}, "--until-live")
        assert pages.get() == "5"
        assert (f"Available at https://{HOST}/" in output, shop.releases()[0]["State"]) == (True, "running")
        (new,) = (task for task in shop.cluster.running("shop_web") if "VERSION=5" in _variables(task))
        shop.cluster.host("m1").run("docker", "kill", new["Status"]["ContainerStatus"]["ContainerID"])
        wait_for("the revert", lambda: shop.releases()[0]["State"] == "reverted")
        pages.wait_for("4")


def _variables(task: dict) -> list[str]:
    return task["Spec"]["ContainerSpec"]["Env"]
