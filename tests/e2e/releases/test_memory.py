"""Releases on hosts with memory for one copy of the shop. A cgroup sets the limit, and /proc/meminfo is replaced."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from pyswarm.tools.dev.host import Host
from tests.support.lab.cluster import Cluster
from tests.support.lab.shop import SERVE, Shop, safe_cluster, web
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]
with_each_executor = pytest.mark.parametrize("node", ["m1", "w1"], ids=["docker", "native"])
_HOLD = f"mkfifo /held; (head -c 1 >/dev/null; {SERVE}) </held & exec dd if=/dev/zero of=/held bs=600M count=1"
_LIMIT = 1000 << 20
_MAY_RUN_TWICE = {"x-autoscale": {"replicas": "1-2", "cpu": "100"}}
"""It never needs a second replica. Unlike `order: start-first`, this leaves the order to the plan."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with safe_cluster(managers=1) as cluster:
        yield cluster


@pytest.fixture
def shop(cluster: Cluster, tmp_path: Path) -> Iterator[Shop]:
    yield (shop := Shop(cluster, tmp_path))
    shop.run("rm", "shop")
    wait_for("the tasks have ended", lambda: not any(map(scores_on, cluster.hosts)))


def large(version: str, node: str = "", **update: str) -> dict[str, Any]:
    constraints = [f"node.hostname=={node}"] if node else []
    deploy = {"placement": {"constraints": constraints}, "update_config": {"monitor": "2s", **update}}
    return {"web": web(version, _HOLD, deploy=deploy) | _MAY_RUN_TWICE}


def scores_on(host: Host) -> list[int]:
    """Return the OOM scores of the shop's large processes."""
    script = "for pid in $(pgrep -x dd); do cat /proc/$pid/oom_score_adj; done"
    return sorted(map(int, host.run("sh", "-c", script, check=False).stdout.split()))


@contextmanager
def little_memory(host: Host) -> Iterator[None]:
    figures = re.sub(r"MemAvailable:.*", "MemAvailable: 409600 kB", Path("/proc/meminfo").read_text())
    host.run("sh", "-c", "cat >/run/meminfo && mount --bind /run/meminfo /proc/meminfo", input=figures.encode())
    limit = Path(f"/sys/fs/cgroup/memory{host.cgroup.engine_parent}/memory.limit_in_bytes")
    limit = limit if limit.exists() else Path(f"/sys/fs/cgroup{host.cgroup.engine_parent}/memory.max")
    before = limit.read_text()
    limit.write_text(str(_LIMIT))
    try:
        yield
    finally:
        limit.write_text(before)
        host.run("umount", "--lazy", "/proc/meminfo")


@with_each_executor
def test_serving_task_is_never_killed_for_its_successor(shop: Shop, node: str) -> None:
    shop.deploy(large("1", node))
    with little_memory(shop.cluster.host(node)):
        output = shop.deploy(large("2", node))
        assert re.search(r"! shop_web is down while it restarts, .* 66[\d.]+MiB .* 400MiB available", output)
        assert {task["Status"]["State"] for task in shop.cluster.tasks("shop_web")} == {"running", "shutdown"}
        with shop.requests() as requests:
            output = shop.deploy(large("3", node, order="start-first"), exit_code=1)
            assert "! shop_web: a new task may be killed for memory" in output
            assert shop.releases()[0]["Cause"]["Code"] == "out-of-memory"
            shop.deploy(large("4"))  # the other node has room
            requests.wait_for("4")
        assert (requests.failures, requests.sequence) == ([], ["2", "4"])
        environments = [task["Spec"]["ContainerSpec"]["Env"] for task in shop.cluster.tasks("shop_web")]
        assert sum("VERSION=4" in variables for variables in environments) == 1


@with_each_executor
def test_score_goes_back_after_a_restart_of_the_daemon(shop: Shop, node: str) -> None:
    host = shop.cluster.host(node)
    shop.deploy(large("1", node))
    shop.deploy(large("2", node, monitor="30s"), "--detach")
    wait_for("the new task is the first to die", lambda: scores_on(host) == [0, 1000])
    shop.cluster.stop_daemon(node)
    shop.cluster.start_daemons(node)
    wait_for("the new task is proved", lambda: scores_on(host) == [0])
    wait_for("the release has succeeded", lambda: shop.releases()[0]["State"] == "succeeded")


@with_each_executor
def test_service_update_loses_its_new_task_and_blames_no_limit(shop: Shop, node: str) -> None:
    shop.deploy({"web": large("1", node)["web"] | {"mem_limit": "800m"}})
    old = shop.running()
    with little_memory(shop.cluster.host(node)):
        shop.cluster.pyswarm("m1", "service", "update", "--no-resolve-image", "--env-add=A=2", "shop_web", check=False)
        explanation = shop.cluster.pyswarm("m1", "service", "explain", "shop_web", check=False)
        assert f"{node} ran out of memory, and killed the new task" in explanation
        assert shop.running() == old
