"""Autoscaling with real load, through deployments and failures."""

import json
import time
from collections.abc import Callable, Iterator
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest

from pyswarm.common.socket_path import DEFAULT_SOCKET
from tests.e2e.workloads.cpu_load import at_fixed_rate, compose_cpu_server, cpu_load
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import SERVE, Cluster, ignoring_errors, new_hosts
from tests.support.lab.routes import curl, wait_for_status
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

PERIOD = 15
"""Seconds between two decisions."""
FIRST_STEP = 120
"""Seconds within which a new service must have grown."""
PORT = 8000


class Stack:
    """The stack `shop`. Its commands run on the manager `on`."""

    def __init__(self, cluster: Cluster, file: Path) -> None:
        self.cluster = cluster
        self.on = cluster.follower()
        self.address = cluster.host(self.on).address
        self._file = file

    def deploy(self, *flags: str, client: str = "pyswarm", **services: Any) -> str:
        self._file.write_text(json.dumps({"version": "3.8", "services": services}))
        return self.run(client, "stack", "deploy", "--resolve-image=never", f"-c={self._file}", *flags, "shop")

    def plan(self) -> str:
        return self.run("pyswarm", "stack", "plan", "--resolve-image=never", f"-c={self._file}", "shop")

    def run(self, client: str, *arguments: str, check: bool = True) -> str:
        command = (client, "--host", f"unix://{DEFAULT_SOCKET}", *arguments)
        done = self.cluster.host(self.on).run(*command, check=check, timeout=300)
        return (done.stdout + done.stderr).decode()

    def service(self, name: str = "web") -> Any:
        return wait_for("a response", ignoring_errors(lambda: self.cluster.api(self.on).get(f"/services/shop_{name}")))

    def replicas(self, name: str = "web") -> int:
        return int(self.service(name)["Spec"]["Mode"]["Replicated"]["Replicas"])

    def explain(self, name: str = "web") -> str:
        return " ".join(self.cluster.pyswarm(self.on, "service", "explain", f"shop_{name}", check=False).split())

    def wait_for_explanation(self, text: str, name: str = "web") -> None:
        wait_for(f"explain says {text!r}", lambda: text in self.explain(name), FIRST_STEP)

    def wait_for_replicas(self, count: int, timeout: float = FIRST_STEP) -> None:
        try:
            wait_for(f"{count} replicas", lambda: self.replicas() == count, timeout)
        finally:
            print(self.explain())

    def wait_for_image(self, image: str, count: int) -> None:
        def is_done() -> bool:
            tasks = self.cluster.running("shop_web", self.on)
            images = [task["Spec"]["ContainerSpec"]["Image"] for task in tasks]
            state = self.service().get("UpdateStatus", {}).get("State", "completed")
            return images == [image] * count and state.endswith("completed")

        wait_for(f"{count} tasks run {image}", is_done)


def autoscaled(service: dict[str, Any], span: str, replicas: int = 2, **settings: object) -> dict[str, Any]:
    labels = {f"pyswarm.autoscale.{key.replace('_', '-')}": str(value) for key, value in settings.items()}
    deploy = service.get("deploy", {})
    labels = {**deploy.get("labels", {}), "pyswarm.autoscale": span, **labels}
    return service | {"deploy": deploy | {"replicas": replicas, "labels": labels}}


def values_during(seconds: float, read: Callable[[], Any]) -> set[Any]:
    end, seen = time.monotonic() + seconds, {read()}
    while time.monotonic() < end:
        time.sleep(1)
        seen.add(read())
    return seen


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_hosts(managers=3, workers=1) as hosts:
        hosts.form()
        yield hosts


@pytest.fixture
def shop(cluster: Cluster, tmp_path: Path) -> Iterator[Stack]:
    stack = Stack(cluster, tmp_path / "stack.yml")
    yield stack
    stack.run("pyswarm", "stack", "rm", "shop")


def test_load_of_one_cpu_gets_four_tasks_until_down_after_has_passed(shop: Stack) -> None:
    down_after = 45
    shop.deploy(web=autoscaled(compose_cpu_server(PORT), "2-10", cpu=0.28, down_after=f"{down_after}s"))
    with cpu_load(shop.address, PORT, cpus=1):
        shop.wait_for_replicas(4)
        shop.cluster.wait_running("shop_web", 4, shop.on)
        # The new tasks count after at most four periods, and a wrong step down would need `down_after` more.
        assert values_during(4 * PERIOD + down_after, shop.replicas) == {4}, shop.explain()
        idle_since = time.time()
    shop.wait_for_explanation("it shrinks in about")
    wait_for("the service shrinks", lambda: shop.replicas() < 4, FIRST_STEP)
    step = shop.service()["Autoscale"]["LastStep"]
    assert datetime.fromisoformat(step["Time"]).timestamp() >= idle_since + down_after
    shop.wait_for_replicas(2)
    shop.cluster.wait_running("shop_web", 2, shop.on)
    history = shop.run("pyswarm", "service", "history", "shop_web")
    print(history)
    assert "-> 4: CPU 0." in history
    assert "-> 2: CPU 0" in history


def test_deployments_and_rollbacks_keep_the_count_that_requests_have_caused(shop: Stack) -> None:
    def web(image: str) -> dict[str, Any]:
        at_once = {"parallelism": 0, "monitor": "100ms"}
        labels = {"pyswarm.route.0.host": "shop.test", "pyswarm.route.0.port": "80"}
        deploy = {"labels": labels, "update_config": at_once, "rollback_config": at_once}
        service = {"image": image, "command": ["sh", "-c", SERVE], "stop_grace_period": "0s", "deploy": deploy}
        return autoscaled(service, "1-6", replicas=1, requests=1)

    for host in shop.cluster.hosts:
        for tag in ("first", "second", "third"):
            host.run("docker", "tag", "busybox", f"busybox:{tag}")
    shop.deploy(web=web("busybox:first"))
    shop.deploy(web=web("busybox:second"))
    router = shop.cluster.host(shop.on)
    wait_for_status(router, "https://shop.test/")
    with at_fixed_rate(lambda: curl(router, "https://shop.test/"), rate=8):
        shop.wait_for_replicas(6)
        shop.wait_for_explanation("it is at its maximum")
    assert shop.service()["Autoscale"]["LastStep"]["From"] > 1, "the service must have made several steps"
    assert "replicas" not in shop.plan().lower()

    shop.run("docker", "service", "rollback", "--detach", "shop_web")
    shop.wait_for_image("busybox:first", 6)
    shop.deploy("--detach=true", client="docker", web=web("busybox:third"))
    shop.wait_for_image("busybox:third", 6)
    shop.deploy(web=web("busybox:second"))
    shop.wait_for_image("busybox:second", 6)
    shop.run("pyswarm", "service", "rollback", "shop_web")
    shop.wait_for_image("busybox:third", 6)

    assert "is autoscaled, so it has 6 replicas and not 3" in shop.run("docker", "service", "scale", "-d", "shop_web=3")
    assert "3-3" in shop.run("pyswarm", "service", "scale", "shop_web=3", check=False)
    assert shop.replicas() == 6


def test_neither_a_busy_start_nor_a_full_cluster_leads_to_the_maximum(shop: Stack) -> None:
    def starting(seconds: int) -> dict[str, Any]:
        return autoscaled(compose_cpu_server(PORT + 1, BUSY_START=seconds), "1-10", replicas=1, cpu=0.05)

    web = autoscaled(compose_cpu_server(PORT), "1-10", replicas=1, cpu=0.12)
    cpus = shop.cluster.nodes(shop.on)["w1"]["Description"]["Resources"]["NanoCPUs"] / 1e9
    # Only one task fits on w1.
    web["deploy"] |= {
        "resources": {"reservations": {"cpus": str(0.6 * cpus)}},
        "placement": {"constraints": ["node.hostname==w1"]},
    }
    shop.deploy(web=web, starting=starting(0))
    with cpu_load(shop.address, PORT, cpus=0.3):
        shop.wait_for_replicas(3)
        shop.wait_for_explanation("; CPU ", "starting")
        shop.deploy("--detach", web=web, starting=starting(20))
        shop.wait_for_explanation("it waits for tasks that have not been healthy for 30s", "starting")
        shop.wait_for_explanation("; CPU ", "starting")
        explanation = shop.explain()
    print(explanation)
    assert "LastStep" not in shop.service("starting")["Autoscale"]
    assert shop.replicas() == 3
    assert "it does not grow while tasks wait for a node" in explanation
    assert "insufficient resources" in explanation


@spoils_fixtures
def test_frozen_worker_and_lost_leader_do_not_lower_the_count(shop: Stack) -> None:
    """The service starts at its maximum. So no failure can raise the count, which would rightly fall again later."""
    cluster, down_after = shop.cluster, 30
    shop.deploy(web=autoscaled(compose_cpu_server(PORT), "1-4", replicas=4, cpu=0.1, down_after=f"{down_after}s"))
    tasks = cluster.wait_running("shop_web", 4, shop.on)
    assert cluster.nodes(shop.on)["w1"]["ID"] in {task["NodeID"] for task in tasks}
    with cpu_load(shop.address, PORT, cpus=0.35):
        shop.wait_for_explanation("; CPU ")
        cluster.host("w1").freeze()
        try:
            assert values_during(down_after + 2 * PERIOD, shop.replicas) == {4}, shop.explain()
        finally:
            cluster.host("w1").thaw()
        cluster.host(cluster.leader()).poweroff()
        assert values_during(down_after + 2 * PERIOD, shop.replicas) == {4}, shop.explain()
        assert "; CPU " in shop.explain(), "the new leader must measure the load"
    assert "LastStep" not in shop.service()["Autoscale"]
