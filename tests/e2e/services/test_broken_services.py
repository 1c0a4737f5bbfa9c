"""`explain` reads real containers on a worker: their output, their health checks and their sockets."""

import pytest

from tests.support.lab.cluster import HOST_NETWORK, Cluster
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]
CHECK = ("--health-cmd", "echo hunter$((1+1)); exit 7", "--health-interval", "500ms", "--health-retries", "1")
"""The check's output, `hunter2`, is not part of its command."""
SLEEP = ("busybox", "sleep", "600")
SERVICES = {
    "loop": (*HOST_NETWORK, "--restart-delay", "3s", "busybox", "sh", "-c", "echo hunter$((1+1)); exit 3"),
    "starting": (*HOST_NETWORK, *CHECK, "--health-start-period", "1h", *SLEEP),
    "unhealthy": (*HOST_NETWORK, *CHECK, "--restart-condition", "none", *SLEEP),
    "wrong": ("-p", "8091:81", "busybox", "httpd", "-f", "-p", "80"),
    "local": ("-p", "8092:80", "busybox", "httpd", "-f", "-p", "127.0.0.1:80"),
    "fine": ("-p", "8093:80", "busybox", "httpd", "-f", "-p", "80"),
}
EXPECTED = {
    "loop": ("ERROR: ", "non-zero exit (3)", "| hunter2"),
    "starting": ("its health check fails", "| hunter2"),
    "unhealthy": ("its health check ended with exit code 7", "exit code 7:\n    | hunter2"),
    "wrong": ("8091/tcp leads to port 81, on which nothing in the task listens; it listens on 80",),
    "local": ("8092/tcp leads to port 80, on which the task listens only at 127.0.0.1",),
    "fine": ("no task of fine waits for a node\n1 task runs\nfine has no health check",),
}


def test_explain_reads_containers_and_their_output_is_stored_nowhere(cluster: Cluster) -> None:
    common = ("--detach", "--no-resolve-image", "--constraint", "node.hostname==w1", "--stop-grace-period", "0s")
    for name, arguments in SERVICES.items():
        cluster.pyswarm("m1", "service", "create", "--name", name, *common, *arguments)
    follower = cluster.follower()
    for name, texts in EXPECTED.items():

        def is_explained(name: str = name, texts: tuple[str, ...] = texts) -> bool:
            shown = cluster.pyswarm(follower, "service", "explain", name)
            return all(text in shown for text in texts)

        wait_for(f"the explanation of {name} has {texts}", is_explained)
    for name in SERVICES:
        stored = cluster.api("m1").get(f"/services/{name}"), cluster.tasks(name)
        assert "hunter2" not in f"{stored} {cluster.pyswarm('m1', 'service', 'history', name)}"
    for host in cluster.hosts:
        assert b"hunter2" not in host.path("/var/log/pyswarm.log").read_bytes()
