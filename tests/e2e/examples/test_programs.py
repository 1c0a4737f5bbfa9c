"""Runs the examples of docs/guides/programs.md for sshd and Celery beat, with Debian's packages of these programs."""

import json
import subprocess
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.e2e.gallery.programs import cluster_with
from tests.support.lab.cluster import Cluster
from tests.support.lab.shop import Shop
from tests.support.manual import DOCS, read_steps
from tests.support.system.ssh import new_key
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

IMAGE = Path(__file__).with_name("beat-and-sshd")
QUEUE = {
    "image": IMAGE.name,
    "command": "redis-server --protected-mode no --save ''",
    "deploy": {"placement": {"constraints": ["node.hostname==m1"]}},
}
JOBS_IN_STALL = 120
"""Beat needs a minute for them, in which the node counts as down and its grace period ends."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with cluster_with(str(IMAGE), workers=1) as cluster:
        yield cluster


@pytest.fixture
def shop(cluster: Cluster, tmp_path: Path) -> Iterator[Shop]:
    yield (shop := Shop(cluster, tmp_path))
    shop.run("rm", "--detach=false", "--volumes", "shop")


def example(program: str) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the program's service with the test's image, and the other sections of its file."""
    steps = read_steps((DOCS / "guides/programs.md").read_text())
    (file,) = (yaml.safe_load(step.text) for step in steps if step.section == program)
    (service,) = file.pop("services").values()
    return service | {"image": IMAGE.name}, file


def crash(shop: Shop, service: str) -> None:
    """Kill the service's program, and wait for its next task."""
    (task,) = shop.cluster.running(f"shop_{service}")
    (host,) = (name for name, node in shop.cluster.nodes().items() if node["ID"] == task["NodeID"])
    shop.cluster.host(host).run("docker", "kill", task["Status"]["ContainerStatus"]["ContainerID"])
    wait_for("the next task", lambda: shop.running(service) - {task["ID"]})


@pytest.mark.programs("ssh-keyscan")
def test_sshd_keeps_its_host_key_after_a_crash_and_an_update(cluster: Cluster, shop: Shop) -> None:
    def offered_keys() -> list[list[str]]:
        scan = subprocess.run(["ssh-keyscan", "-p2222", cluster.host("m1").address], capture_output=True, text=True)
        return [line.split()[1:] for line in scan.stdout.splitlines() if not line.startswith("#")]

    key = new_key(shop.folder / "host-key").split()
    cluster.pyswarm("m1", "secret", "create", "host-key", str(shop.folder / "host-key"))
    service, sections = example("sshd")
    shop.deploy({"ssh": service}, **sections)
    assert wait_for("sshd responds", offered_keys) == [key]
    crash(shop, "ssh")
    assert wait_for("sshd responds", offered_keys) == [key]
    shop.deploy({"ssh": service | {"environment": {"VERSION": "2"}}}, **sections)
    assert wait_for("sshd responds", offered_keys) == [key]


def senders(cluster: Cluster) -> list[str]:
    """Return the scheduler's task for each job in the queue, the oldest first."""
    jobs = cluster.pyswarm("m1", "exec", "shop_queue", "redis-cli", "lrange", "celery", "0", "-1")
    return [json.loads(job)["headers"]["argsrepr"] for job in reversed(jobs.split("\n")) if job]


def have_overlapped(tasks: list[str]) -> bool:
    return len(list(groupby(tasks))) > len(set(tasks))


def deploy_beat(shop: Shop, version: str, **keys: Any) -> None:
    """Deploy the example, on a node with the label `beat`."""
    service, sections = example("Celery beat")
    service["environment"] = {"TASK": "{{.Task.ID}}", "VERSION": version}
    service["deploy"] = {"placement": {"constraints": ["node.labels.beat==true"]}}
    shop.deploy({"beat": service | keys | {"depends_on": ["queue"]}, "queue": QUEUE}, **sections)


def start_beat_on_worker(shop: Shop, **keys: Any) -> None:
    """Start beat on w1, and then allow it on m1 too."""
    shop.cluster.pyswarm("m1", "node", "update", "--label-add=beat=false", "m1")
    shop.cluster.pyswarm("m1", "node", "update", "--label-add=beat=true", "w1")
    deploy_beat(shop, "1", **keys)
    shop.cluster.pyswarm("m1", "node", "update", "--label-add=beat=true", "m1")
    wait_for("a first job", lambda: senders(shop.cluster))


def test_beat_runs_once_through_an_update_a_crash_and_a_silent_node(cluster: Cluster, shop: Shop) -> None:
    start_beat_on_worker(shop)
    deploy_beat(shop, "2")
    crash(shop, "beat")
    wait_for("jobs of the third task", lambda: len(set(senders(cluster))) == 3)
    with cluster.host("w1").stalled():
        wanted = len(senders(cluster)) + JOBS_IN_STALL
        wait_for("further jobs", lambda: len(senders(cluster)) >= wanted, timeout=300)
        assert cluster.nodes()["w1"]["Status"]["State"] == "down"
        assert len(cluster.tasks("shop_beat")) == 3
    cluster.wait_ready(2)
    assert not have_overlapped(senders(cluster))


def test_beat_runs_twice_on_a_silent_node_without_its_volume(cluster: Cluster, shop: Shop) -> None:
    start_beat_on_worker(shop, volumes=[])
    with cluster.host("w1").stalled():
        wait_for("jobs of two schedulers", lambda: have_overlapped(senders(cluster)), timeout=300)
    cluster.wait_ready(2)
