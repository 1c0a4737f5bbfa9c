"""Canary and blue-green updates with real routers, under load and through a change of the leader."""

import json
import re
import subprocess
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from pyswarm.common.socket_path import DEFAULT_SOCKET
from tests.support.lab.cluster import LONG_HEARTBEAT, PYSWARM, Cluster, new_hosts
from tests.support.lab.route_load import route_load
from tests.support.lab.routes import compose_backend, curl_command
from tests.support.ports import free_port
from tests.support.servers.browser import start_browser, visit
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]

URL = "https://shop.test/"
PUBLISHED = "http://shop.test:8000/"
STEPS = {"steps": [10, 50], "interval": "2s"}
MANUAL = {"steps": [50], "promote": "manual"}


class Shop:
    def __init__(self, cluster: Cluster, file: Path) -> None:
        self.cluster = cluster
        self.addresses = [host.address for host in cluster.hosts]
        self._file = file

    def deploy(
        self, canary: dict[str, Any], *flags: str, on: str = "m1", volume: bool = False, **environment: object
    ) -> tuple[int, str]:
        """Run `stack deploy`, and return its exit code and output."""
        web = compose_backend({"host": "shop.test", "port": 80}, **environment)
        web |= {"x-canary": canary, "ports": ["8000:80"], "deploy": web["deploy"] | {"replicas": 2}}
        web["volumes"] += ["data:/data"] if volume else []
        self._file.write_text(json.dumps({"services": {"web": web}, "volumes": {"data": {}} if volume else {}}))
        command = ("pyswarm", "stack", "deploy", "--resolve-image=never", f"-c={self._file}", *flags, "shop")
        done = self.cluster.host(on).run(*command, check=False, timeout=400)
        output = (done.stdout + done.stderr).decode()
        print(output)
        return done.returncode, output

    def start(self, canary: dict[str, Any], version: str) -> None:
        """Deploy, and wait until the routers use the first step's share."""
        assert self.deploy(canary, "--detach", version=version)[0] == 0
        wait_for("the first step has begun", lambda: "StepStartedAt" in self.service()["Canary"])
        if canary["steps"][0]:
            wait_for("the canary responds", lambda: self.versions(URL, 10)[version])

    def service(self) -> Any:
        return self.cluster.api("m1").get("/services/shop_web")

    def wait_for_update(self, text: str) -> None:
        wait_for(f"the update says {text!r}", lambda: text in str(self.service().get("UpdateStatus")))

    def tasks(self, is_canary: bool = False) -> set[str]:
        return {task["ID"] for task in self.cluster.running("shop_web") if task.get("Canary", False) == is_canary}

    def versions(self, url: str, count: int) -> Counter[str]:
        """Send `count` requests to each node, and count the versions that respond."""
        commands = (curl_command(f"{address}:", f"{url}?[1-{count}]") for address in self.addresses)
        outputs = (subprocess.run(command, capture_output=True, check=True, text=True).stdout for command in commands)
        return Counter(version for output in outputs for version in re.findall(r'"version": "(\w+)"', output))


@pytest.fixture(scope="module")
def shop(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    """The parameter has the numbers of managers and workers."""
    with new_hosts(*getattr(request, "param", (1, 1))) as cluster:
        cluster.form(*LONG_HEARTBEAT)
        made = Shop(cluster, tmp_path_factory.mktemp("shop") / "stack.yml")
        assert made.deploy(STEPS, version="first")[0] == 0
        yield made


@pytest.mark.nightly
def test_canary_gets_its_share_of_routes_and_nothing_of_published_ports(shop: Shop) -> None:
    old = shop.tasks()
    shop.start({"steps": [10], "promote": "manual"}, "share")
    versions = shop.versions(URL, 1000)
    print(versions)
    assert versions.total() == 2000
    assert 140 <= versions["share"] <= 260
    assert "share" not in shop.versions(PUBLISHED, 20)
    explanation = shop.cluster.pyswarm("m1", "service", "explain", "shop_web")
    assert "waiting for `pyswarm service promote shop_web`" in explanation
    with route_load("shop.test", shop.addresses, slowest=2) as load:
        shop.cluster.pyswarm("m1", "stack", "rollback", "shop")
        load.wait_for_more()
    assert not load.failures
    assert (shop.tasks(), shop.tasks(is_canary=True)) == (old, set())


@pytest.mark.release
def test_canary_that_responds_with_500_is_rolled_back(shop: Shop) -> None:
    old = shop.tasks()
    with route_load("shop.test", shop.addresses) as load:
        code, output = shop.deploy({"steps": [10, 50], "interval": "1h"}, version="bad", status=500)
    assert code == 1
    assert "requests to the new tasks failed (100%, max_errors is 1%), and 0 of " in output
    assert all("status 500" in failure for failure in load.failures)
    assert (shop.tasks(), set(load.tasks)) == (old, old)


@pytest.mark.nightly
def test_canary_that_drops_its_connections_is_rolled_back(shop: Shop) -> None:
    old = shop.tasks()
    with route_load("shop.test", shop.addresses) as load:
        code, output = shop.deploy({"steps": [50], "interval": "1h"}, version="drops", drop=1)
    assert code == 1
    assert "requests to the new tasks failed (100%, max_errors is 1%), and 0 of " in output
    assert len(load.failures) >= 10
    assert all("status 502" in failure for failure in load.failures)
    assert shop.tasks() == old


@pytest.mark.nightly
def test_canary_that_hangs_is_rolled_back(shop: Shop) -> None:
    old = shop.tasks()
    impatient = curl_command(f"{shop.addresses[0]}:", f"{URL}?[1-50]", "--max-time", "3", "--parallel")
    with ThreadPoolExecutor(1) as threads:
        deployment = threads.submit(shop.deploy, {"steps": [50], "interval": "1s"}, version="hangs", delay=3600)
        while not deployment.done():
            subprocess.run(impatient, capture_output=True, check=False)
    code, output = deployment.result()
    assert code == 1
    assert re.search(r"clients gave up on (\d+) of \1 requests to the new tasks", output)
    assert (shop.tasks(), shop.tasks(is_canary=True)) == (old, set())


@pytest.mark.nightly
def test_blue_green_switches_all_requests_at_service_promote(shop: Shop) -> None:
    old = shop.tasks()
    with route_load("shop.test", shop.addresses, slowest=2) as load:
        shop.start({"steps": [0], "promote": "manual"}, "green")
        green = shop.tasks(is_canary=True)
        load.wait_for_more(200)
        assert (len(green), set(load.tasks)) == (2, old)
        shop.cluster.pyswarm("m1", "service", "promote", "shop_web")
        assert set(shop.versions(URL, 10)) == {"green"}
        load.wait_for_more()
    assert not load.failures
    assert shop.tasks() == green
    assert set(shop.versions(PUBLISHED, 5)) == {"green"}


@pytest.mark.nightly
@pytest.mark.parametrize("status", [500, 200])
def test_blue_green_keeps_the_old_tasks_until_the_new_ones_have_passed(shop: Shop, status: int) -> None:
    old = shop.tasks()
    with route_load("shop.test", shop.addresses) as load:
        code, output = shop.deploy({"steps": [0, 100], "interval": "10s"}, version="blue", status=status)
    assert "canary 1/2 at 0%: new tasks run without requests" in output
    if status == 200:
        assert (code, load.failures, set(shop.versions(URL, 5))) == (0, [], {"blue"})
    else:
        assert (code, shop.tasks(), set(load.tasks)) == (1, old, old)


@pytest.mark.nightly
def test_second_deployment_replaces_the_canary_and_a_drain_moves_it(shop: Shop) -> None:
    cluster, (before,) = shop.cluster, shop.versions(URL, 1)
    with ThreadPoolExecutor(1) as threads, route_load("shop.test", shop.addresses, slowest=2) as load:
        replaced = threads.submit(shop.deploy, MANUAL, version="one")
        wait_for("the first canary responds", lambda: shop.versions(URL, 10)["one"])
        shop.start(MANUAL, "two")
        code, output = replaced.result()
        assert (code, "was superseded" in output) == (1, True)
        assert set(shop.versions(URL, 10)) == {before, "two"}

        (canary,) = (task for task in cluster.running("shop_web") if task.get("Canary"))
        cluster.pyswarm("m1", "node", "update", "--availability=drain", canary["NodeID"])
        wait_for("the canary has moved", lambda: shop.tasks(is_canary=True) - {canary["ID"]} and len(shop.tasks()) == 2)
        wait_for("both versions respond", lambda: set(shop.versions(URL, 10)) == {before, "two"})
        old = shop.tasks()
        cluster.pyswarm("m1", "service", "rollback", "shop_web")
        assert (shop.tasks(), set(shop.versions(URL, 10))) == (old, {before})
    cluster.pyswarm("m1", "node", "update", "--availability=active", canary["NodeID"])
    assert not load.failures


@pytest.mark.nightly
def test_volume_for_one_writer_is_refused_before_any_change(shop: Shop) -> None:
    before = shop.service()
    code, output = shop.deploy(STEPS, volume=True, version="writer")
    assert (code, shop.service()) == (1, before)
    assert "old and new tasks would both write to volume shop_data" in output


@pytest.fixture
def dashboard(shop: Shop) -> Iterator[str]:
    """The address of a dashboard on this machine, which calls the daemon of m1."""
    command = (PYSWARM, "-H", f"unix://{shop.cluster.host('m1').path(DEFAULT_SOCKET)}", "dashboard")
    with subprocess.Popen([*command, f"--port={free_port()}"], stdout=subprocess.PIPE, text=True) as server:
        yield server.stdout.readline().strip()
        server.terminate()


@pytest.mark.nightly
async def test_buttons_of_the_dashboard_roll_back_and_promote(shop: Shop, dashboard: str) -> None:
    (before,) = shop.versions(URL, 1)
    async with start_browser() as browser, visit(browser) as tab:
        await tab.page.goto(dashboard)
        await tab.page.get_by_role("link", name="shop_web", exact=True).first.click()
        for button, end, version in (("Roll back", "rollback", before), ("Promote", "update", "button")):
            with route_load("shop.test", shop.addresses) as load:
                shop.start(MANUAL, "button")
                await tab.page.get_by_text(re.compile(r"0 of [1-9][\d,]* requests to new tasks")).wait_for()
                await tab.page.get_by_role("button", name=button, exact=True).click()
                await tab.page.locator("dialog button[type=submit]").click()
                await tab.page.locator("button[data-name=promote]").wait_for(state="detached")
                shop.wait_for_update(f"{end} completed")
            assert (load.failures, set(shop.versions(URL, 10))) == ([], {version})
        assert tab.problems == []


@pytest.mark.nightly
@pytest.mark.parametrize("shop", [(3, 0)], indirect=True, ids=["three managers"])
def test_good_canary_waits_for_requests_and_is_promoted_across_a_change_of_the_leader(shop: Shop) -> None:
    cluster, old = shop.cluster, shop.tasks()
    with ThreadPoolExecutor(1) as threads:
        deployment = threads.submit(shop.deploy, STEPS, on=cluster.follower(), version="good")
        shop.wait_for_update("waiting for 100 responses")
        leader, canaries = cluster.leader(), shop.tasks(is_canary=True)
        cluster.stop_daemon(leader)
        wait_for("another manager leads", lambda: cluster.leader() != leader)
        cluster.start_daemons(leader)
        with route_load("shop.test", shop.addresses, slowest=2) as load:
            code, output = deployment.result()
            load.wait_for_more()
    assert code == 0
    assert re.search(r"canary 1/2 at 10%.*waiting for 100 responses.*canary 2/2 at 50%", output, re.DOTALL)
    assert not load.failures
    assert shop.tasks().isdisjoint(old)
    assert shop.tasks() > canaries != set()
    assert set(shop.versions(PUBLISHED, 5)) == {"good"}
