"""The router's container: its restrictions, its stop, and its work without managers."""

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from core.settings.routes import ROUTER_NAME
from pyswarm.tools.dev.init import ENGINE_SOCKET
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.routes import create_backend, curl, wait_for_status
from tests.support.waiting import wait_for
from worker.router.container import USER

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_hosts(1, 1) as found:
        found.form()
        create_backend(found, "web", "--mode=global", "--route=host=web.test,port=80")
        found.wait_running(ROUTER_NAME, 2)
        wait_for_status(found.host("w1"), "https://web.test/")
        yield found


def router_on_w1(cluster: Cluster) -> dict[str, Any]:
    (container,) = cluster.containers("w1", label=[f"com.docker.swarm.service.name={ROUTER_NAME}"])
    return json.loads(cluster.host("w1").run("docker", "-H", f"unix://{ENGINE_SOCKET}", "inspect", container).stdout)[0]


def test_router_has_no_privileges_and_its_files_are_in_memory(cluster: Cluster) -> None:
    router, w1 = router_on_w1(cluster), cluster.host("w1")
    status = w1.run("cat", f"/proc/{router['State']['Pid']}/status").stdout.decode()
    assert {f"Uid:\t{USER}\t{USER}\t{USER}\t{USER}", f"CapBnd:\t{0:016}", "NoNewPrivs:\t1"} <= set(status.splitlines())
    assert {Path(mount["Source"]).name: mount["RW"] for mount in router["Mounts"]} == {"config": False, "sockets": True}
    folder = str(Path(router["Mounts"][0]["Source"]).parent)
    assert w1.run("findmnt", "-no", "FSTYPE", "--mountpoint", folder).stdout == b"tmpfs\n"
    assert w1.run("stat", "-c", "%a %u", folder).stdout == b"700 0\n"


def test_router_has_more_cpu_shares_than_tasks(cluster: Cluster) -> None:
    assert router_on_w1(cluster)["HostConfig"]["CpuShares"] > 1024


def test_router_stops_by_itself_and_leaves_no_files(cluster: Cluster) -> None:
    folder = str(Path(router_on_w1(cluster)["Mounts"][0]["Source"]).parent)
    cluster.pyswarm("m1", "router", "update", "--https-port=444")
    wait_for_status(cluster.host("w1"), "https://web.test:444/")
    cluster.pyswarm("m1", "node", "update", "--availability=drain", "w1")
    wait_for("the folder is removed", lambda: cluster.host("w1").run("test", "-e", folder, check=False).returncode)
    cluster.pyswarm("m1", "node", "update", "--availability=active", "w1")
    cluster.pyswarm("m1", "router", "update", "--https-port=443")
    wait_for_status(cluster.host("w1"), "https://web.test/")
    cluster.wait_running(ROUTER_NAME, 2)
    ended = [task["Status"] for task in cluster.tasks(ROUTER_NAME) if task["Status"]["State"] == "shutdown"]
    assert {status["ContainerStatus"]["ExitCode"] for status in ended if "ContainerStatus" in status} == {0}
    assert b"All workers exited" in cluster.host("m1").run("pyswarm", "service", "logs", ROUTER_NAME).stderr


@spoils_fixtures
async def test_lost_manager_with_a_task_and_a_restarted_daemon_cost_no_request(cluster: Cluster) -> None:
    w1 = cluster.host("w1")
    cluster.wait_running("web", 2)
    cluster.wait_running(ROUTER_NAME, 2)
    router = router_on_w1(cluster)

    async def ask(session: aiohttp.ClientSession) -> tuple[str, str]:
        async with session.get(f"https://{w1.address}/", ssl=False, server_hostname="web.test") as response:
            assert response.status == 200
            found = await response.json()
        return found["client"], found["task"]

    addresses = {network["IPAddress"] for network in router["NetworkSettings"]["Networks"].values()}
    wait_for("w1 uses its own router", lambda: curl(w1, "https://web.test/").json["client"] in addresses)
    async with aiohttp.ClientSession(headers={"Host": "web.test"}) as session:
        assert len({await ask(session) for _ in range(10)}) == 2  # the router now has idle connections to both
        cluster.host("m1").poweroff()
        assert len({await ask(session) for _ in range(10)}) == 1  # like a browser, aiohttp repeats a GET once
    await asyncio.to_thread(cluster.stop_daemon, "w1")
    assert curl(w1, "https://web.test/").status == 200
    w1.start_daemon()
    wait_for("the daemon answers", lambda: "active" in cluster.pyswarm("w1", "info", check=False))
    assert [curl(w1, "https://web.test/").status for _ in range(10)] == 10 * [200]
    assert router_on_w1(cluster)["State"]["Pid"] == router["State"]["Pid"]
