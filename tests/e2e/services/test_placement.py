"""Tests generic resources of nodes, and how `service explain` explains tasks that wait for them."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.support.lab.cluster import Cluster, ignoring_errors
from tests.support.waiting import TIMEOUT, wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]
SOCKET = "unix:///run/pyswarm/pyswarm.sock"


@contextmanager
def daemon(cluster: Cluster, name: str, *flags: str) -> Iterator[None]:
    """Run the host's daemon with `flags`. No other daemon may run on the host."""
    command = cluster.host(name).command(sys.executable, "-m", "pyswarm", "daemon", *flags)
    with cluster.host(name).path("/var/log/pyswarm.log").open("ab") as log:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    try:
        wait_for(f"the daemon of {name} answers", cluster.api(name).is_up)
        yield
    finally:
        cluster.stop_daemon(name)
        process.wait(TIMEOUT)


def gpus(cluster: Cluster) -> list[str]:
    """Return the environment variables that name the GPUs of the running containers on w1."""
    host, found = cluster.host("w1"), []
    for container in cluster.containers("w1"):
        (inspected,) = json.loads(host.run("docker", "inspect", container).stdout)
        found += [text for text in inspected["Config"]["Env"] if text.startswith("DOCKER_RESOURCE_GPU=")]
    return sorted(found)


@pytest.mark.release
def test_each_container_has_its_own_named_resource(cluster: Cluster) -> None:
    """Also checks that a task is stopped when its resource is removed from the node."""
    expected = [{"NamedResourceSpec": {"Kind": "gpu", "Value": f"UUID{number}"}} for number in (1, 2)]

    def is_declared() -> bool:
        return cluster.nodes()["w1"]["Description"]["Resources"].get("GenericResources") == expected

    cluster.stop_daemon("w1")
    with daemon(cluster, "w1", "--generic-resource", "gpu=UUID1", "--generic-resource", "gpu=UUID2"):
        wait_for("the node has declared its resources", ignoring_errors(is_declared))
        create = ("service", "create", "--detach", "--name", "train", "--replicas", "3", "--generic-resource", "gpu=1")
        cluster.host("m1").run("docker", "-H", SOCKET, *create, "busybox", "sleep", "100000")
        cluster.wait_running("train", 2)
        assert gpus(cluster) == ["DOCKER_RESOURCE_GPU=UUID1", "DOCKER_RESOURCE_GPU=UUID2"]
        assigned = [task["GenericResources"] for task in cluster.running("train")]
        assert sorted(item[0]["NamedResourceSpec"]["Value"] for item in assigned) == ["UUID1", "UUID2"]
        output = cluster.pyswarm("m1", "service", "explain", "train")
        assert "1 of 3 tasks of train waits for a node: no suitable node (insufficient resources on 5 nodes)" in output
        assert "needs 1 more gpu; 0 of 2 free" in output
        assert "needs 1 more gpu; 0 of 0 free" in output
    with daemon(cluster, "w1", "--generic-resource", "gpu=UUID2"):
        wait_for("one container is left", ignoring_errors(lambda: gpus(cluster) == ["DOCKER_RESOURCE_GPU=UUID2"]))
        cluster.wait_running("train", 1)
        assert "needs 1 more gpu; 0 of 1 free" in cluster.pyswarm("m1", "service", "explain", "train")
    cluster.host("w1").start_daemon()
