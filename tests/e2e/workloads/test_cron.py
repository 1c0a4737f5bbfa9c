"""Cron jobs on the lab's hosts. Each task appends its scheduled time to a file on the worker."""

import json
import time
from collections.abc import Iterator
from datetime import datetime
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest

from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.tools.dev.init import OWN_FOLDER
from tests.support.lab.cluster import HOST_NETWORK, Cluster, ignoring_errors, new_hosts
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(1800)]

FOLDER = f"{OWN_FOLDER}/runs"
MANAGERS = ("m1", "m2", "m3")
PERIOD = 10
FAILURE_OFFSETS = (-1, -0.1, 0, 0.01, 0.3)
"""Seconds from a scheduled time until the leader fails. The simulation tries many more."""
CLIENTS = ("docker", "pyswarm")


@pytest.fixture(scope="module")
def hosts() -> Iterator[Cluster]:
    with new_hosts(3, 1) as cluster:
        cluster.form()
        cluster.host("w1").run("mkdir", "-p", FOLDER)
        yield cluster


@pytest.fixture
def cluster(hosts: Cluster) -> Iterator[Cluster]:
    yield hosts
    api = hosts.api(hosts.leader())
    for service in api.get("/services"):
        api.delete(f"/services/{service['ID']}")


def run(cluster: Cluster, client: str, *arguments: str) -> str:
    if client == "pyswarm":
        return cluster.pyswarm("m1", *arguments)
    done = cluster.host("m1").run("docker", "--host", f"unix://{DEFAULT_SOCKET}", *arguments)
    return (done.stdout + done.stderr).decode()


def recording(name: str, script: str = "true") -> str:
    return f"echo $PYSWARM_SCHEDULED_AT >> {FOLDER}/{name}; {script}"


def create(cluster: Cluster, client: str, name: str, schedule: str, script: str = "true", **settings: str) -> None:
    labels = [f"--label=pyswarm.cron.{key}={value}" for key, value in settings.items()]
    flags = ("--detach", "--no-resolve-image", "--mode=replicated-job", "--constraint=node.role==worker")
    flags += (*HOST_NETWORK, f"--mount=type=bind,src={FOLDER},dst={FOLDER}", "--stop-grace-period=2s")
    command = ("busybox", "sh", "-c", recording(name, script))
    run(
        cluster,
        client,
        "service",
        "create",
        f"--name={name}",
        f"--label=pyswarm.cron={schedule}",
        *labels,
        *flags,
        *command,
    )


def lines(cluster: Cluster, name: str) -> list[str]:
    path = cluster.host("w1").path(f"{FOLDER}/{name}")
    return path.read_text().split() if path.exists() else []


def times(cluster: Cluster, name: str) -> list[int]:
    return [int(datetime.fromisoformat(line).timestamp()) for line in lines(cluster, name)]


def status(cluster: Cluster, name: str) -> Any:
    return wait_for("a response", ignoring_errors(lambda: cluster.api("m1").get(f"/services/{name}")["Cron"]))


def wait_for_result(cluster: Cluster, name: str, result: str) -> None:
    wait_for(f"the run of {name} has {result}", lambda: status(cluster, name).get("Run", {}).get("Result") == result)


def leader_among(cluster: Cluster, names: list[str]) -> str:
    def ask() -> str:
        nodes = cluster.nodes(names[0])
        return next((name for name in names if nodes[name]["ManagerStatus"].get("Leader")), "")

    return wait_for("a leader", ignoring_errors(ask))


def test_each_time_runs_once_while_leaders_fail(cluster: Cluster) -> None:
    for client in CLIENTS:
        create(cluster, client, client, f"*/{PERIOD} * * * * *")
    wait_for("the first runs", lambda: all(times(cluster, client) for client in CLIENTS))
    for number, offset in enumerate(FAILURE_OFFSETS):
        host = cluster.host(leader_among(cluster, list(MANAGERS)))
        fail, recover = [(host.poweroff, host.poweron), (host.cut, host.reconnect), (host.freeze, host.thaw)][
            number % 3
        ]
        time.sleep((offset - time.time()) % PERIOD)
        fail()
        try:
            leader_among(cluster, [name for name in MANAGERS if name != host.name])
        finally:
            recover()
        cluster.start_daemons(host.name)
        cluster.wait_ready(4, host.name)
    end = time.time()
    for client in CLIENTS:
        wait_for("a later run", lambda client=client: times(cluster, client)[-1] > end)
        found = times(cluster, client)
        assert len(found) > len(FAILURE_OFFSETS)
        assert {later - earlier for earlier, later in pairwise(found)} == {PERIOD}, (
            f"{found}: {status(cluster, client)}"
        )


def test_runs_never_overlap_and_the_log_of_a_failure_stays(cluster: Cluster) -> None:
    for client, overlap in zip(CLIENTS, ("skip", "replace"), strict=True):
        # The lines of overlapping runs would alternate.
        script = f"for i in $(seq 60); do echo $PYSWARM_SCHEDULED_AT >> {FOLDER}/{overlap}.alive; sleep 0.2; done"
        create(cluster, client, overlap, "*/5 * * * * *", script, overlap=overlap)
    create(cluster, "docker", "hanging", "*/20 * * * * *", "sleep 1000", timeout="4s")
    script = f"[ $(wc -l < {FOLDER}/flaky) -gt 1 ] || {{ echo the first run fails; exit 3; }}"
    create(cluster, "pyswarm", "flaky", "*/3 * * * * *", script)
    wait_for_result(cluster, "hanging", "timed-out")
    wait_for("its end", lambda: all(t["Status"]["State"] != "running" for t in cluster.tasks("hanging")))
    wait_for("ten good runs", lambda: len(times(cluster, "flaky")) > 11, 180)
    wait_for("three slow runs", lambda: min(len(times(cluster, name)) for name in ("skip", "replace")) >= 3)
    for overlap in ("skip", "replace"):
        alive = lines(cluster, f"{overlap}.alive")
        assert len(set(alive)) >= 2, run(cluster, "pyswarm", "service", "ps", "--no-trunc", overlap)
        assert alive == sorted(alive)
    assert status(cluster, "skip")["Skipped"]
    assert status(cluster, "replace")["PreviousRun"]["Result"] == "replaced"
    for client in CLIENTS:
        assert "the first run fails" in run(cluster, client, "service", "logs", "flaky")


def test_deployments_start_and_stop_nothing(cluster: Cluster, tmp_path: Path) -> None:
    def service(name: str, schedule: str, script: str, image: str) -> Any:
        deploy = {"mode": "replicated-job", "labels": {"pyswarm.cron": schedule}}
        deploy["placement"] = {"constraints": ["node.role==worker"]}
        command = ["sh", "-c", recording(name, script).replace("$", "$$")]
        return {"image": image, "command": command, "volumes": [f"{FOLDER}:{FOLDER}"], "deploy": deploy}

    def deploy(number: int) -> None:
        image = f"busybox:v{number % 3}"
        services = {
            "failing": service("failing", "@yearly", "exit 1", image),
            "long": service("long", "@yearly", f"until [ -e {FOLDER}/end ]; do sleep 1; done", image),
            "busy": service("busy", "*/2 * * * * *", "true", image),
        }
        (tmp_path / "stack.json").write_text(json.dumps({"version": "3.9", "services": services}))
        flags = ("--resolve-image=never", "-c", str(tmp_path / "stack.json"))
        run(cluster, CLIENTS[number // 2 % 2], "stack", "deploy", *flags, "s")

    for number in range(3):
        cluster.host("w1").run("docker", "tag", "busybox", f"busybox:v{number}")
    deploy(0)
    wait_for("a scheduled run", lambda: times(cluster, "busy"))
    assert not cluster.tasks("s_failing") + cluster.tasks("s_long")
    for client, name in zip(CLIENTS, ("s_failing", "s_long"), strict=True):
        run(cluster, client, "service", "update", "--detach", "--force", name)
    wait_for_result(cluster, "s_failing", "failed")
    for number in range(1, 9):
        deploy(number)
    cluster.host("w1").path(f"{FOLDER}/end").touch()
    wait_for_result(cluster, "s_long", "succeeded")
    assert [len(cluster.tasks(f"s_{name}")) for name in ("failing", "long")] == [1, 1]
    assert [len(times(cluster, name)) for name in ("failing", "long")] == [1, 1]
    busy = times(cluster, "busy")
    assert busy == sorted(set(busy))
    assert not any(found % 2 for found in busy)
