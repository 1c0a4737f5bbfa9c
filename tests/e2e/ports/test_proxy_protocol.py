"""A task receives a client's address by the PROXY protocol. The client connects to a node without tasks."""

import sys

import pytest

from tests.support.lab.cluster import Cluster, ignoring_errors
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]
PORT = 8081
LABEL = "pyswarm.proxy-protocol"
PRINT = "while true; do nc -l -p 80 | od -An -v -tx1 | tr -d ' \\n'; echo; done"
"""Prints the data of each connection in hexadecimal, one connection a line."""
SEND = f"import socket, sys; s = socket.create_connection((sys.argv[1], {PORT})); s.sendall(sys.argv[2].encode())"


def test_task_receives_the_address_of_the_client(cluster: Cluster) -> None:
    task = ("--constraint", "node.hostname==w1", "busybox", "sh", "-c", PRINT)
    flags = ("--publish", f"{PORT}:80", "--label", f"{LABEL}={PORT}:v1")
    cluster.pyswarm("m1", "service", "create", "--name", "print", *flags, *task)
    before = [task["ID"] for task in cluster.wait_running("print", 1)]
    entry, client = cluster.host("m1").address, cluster.host("w2").address

    def received(data: str) -> bytes:
        """Send `data` from w2 to m1, and return what the task on w1 has received."""
        cluster.host("w2").run(sys.executable, "-c", SEND, entry, data)

        def printed() -> bytes | None:
            lines = cluster.pyswarm("m1", "service", "logs", "--raw", "print").split()
            return next((line for line in map(bytes.fromhex, lines) if line.endswith(data.encode())), None)

        return wait_for(f"the task has printed {data}", ignoring_errors(printed))

    words = received("first").split(b" ")
    assert words[:4] == [b"PROXY", b"TCP4", client.encode(), entry.encode()]
    assert words[5] == f"{PORT}\r\nfirst".encode()

    docker = ("docker", "-H", "unix:///run/pyswarm/pyswarm.sock")
    cluster.host("m1").run(*docker, "service", "update", "--label-add", f"{LABEL}={PORT}", "print", timeout=120)
    second = received("second")
    assert second[:16] == b"\r\n\r\n\x00\r\nQUIT\n\x21\x11\x00\x0c"
    assert [".".join(map(str, second[start : start + 4])) for start in (16, 20)] == [client, entry]
    assert [task["ID"] for task in cluster.running("print")] == before, "a change of the label must restart no task"

    refused = cluster.pyswarm("m1", "service", "update", "--label-add", f"{LABEL}=9090", "print", check=False)
    assert "does not publish TCP port 9090" in refused
