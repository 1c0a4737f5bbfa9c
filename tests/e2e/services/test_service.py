"""Tests a service on five hosts: routing, replacement of tasks, and errors."""

import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import closing

import pytest

from pyswarm.tools.dev import Host
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import Cluster, fetch, ignoring_errors, port_in_use
from tests.support.lab.containers import Container, containers, python
from tests.support.system.namespaces import ask, ask_again, udp_client
from tests.support.system.sctp import Association
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]
PORT, NAMED_PORT = 8080, 8082
SERVE = """
import os, sys
from tests.support.system.namespaces import serve
from tests.support.system.sctp import serve_sctp
serve("task", 80)
serve_sctp("task")
print("ready", flush=True)
sys.stdin.read()
os._exit(0)
"""
ASK = f"""
import sys
from tests.support.system.namespaces import ask, ask_again, udp_client
for address in sys.argv[1:]:
    assert ask(address, {NAMED_PORT}).startswith("task ")
    assert ask_again(udp_client(address, {NAMED_PORT})).startswith("task ")
print("reached")
"""


@pytest.fixture(scope="module")
def web(cluster: Cluster) -> Cluster:
    cluster.serve("web", 3, PORT)
    return cluster


def containers_of_web(cluster: Cluster) -> dict[str, list[str]]:
    """Return the running containers of `web` by the names of their hosts. Hosts without one are left out."""
    label = ["com.docker.swarm.service.name=web"]
    return {host.name: found for host in cluster.hosts if (found := cluster.containers(host.name, label=label))}


def test_every_node_routes_to_every_task(web: Cluster) -> None:
    assert sum(map(len, containers_of_web(web).values())) == 3
    for host in web.hosts:
        assert len(web.answers(host, PORT, 3)) == 3


def test_killed_container_is_replaced(web: Cluster) -> None:
    before = {task["ID"] for task in web.wait_running("web", 3)}
    name, (victim, *_) = containers_of_web(web).popitem()
    web.host(name).run("docker", "kill", victim)
    wait_for("a new task runs", ignoring_errors(lambda: {task["ID"] for task in web.running("web")} - before))
    web.wait_running("web", 3)
    failed = [task for task in web.tasks("web") if task["Status"]["State"] == "failed"]
    assert failed
    assert "137" in failed[0]["Status"]["Err"]
    assert failed[0]["DesiredState"] == "shutdown"


def test_other_nodes_serve_a_port_that_is_in_use_on_one_node(web: Cluster) -> None:
    with port_in_use(web.host("w1"), 8099):
        web.serve("other", 1, 8099)
        node = wait_for(
            "the node shows the port's error",
            ignoring_errors(lambda: n if "8099" in str(n := web.nodes()["w1"]) else None),
        )
        assert "8099" in node["Status"]["Message"]
        assert "w1" in web.api("m1").get("/services/other")["Error"]
        assert web.answers(web.host("w2"), 8099, 1)
        web.pyswarm("m1", "service", "rm", "other")


def test_explain_shows_why_tasks_were_rejected_and_what_to_do(web: Cluster) -> None:
    bind = ("--mount", "type=bind,source=/none,target=/data")
    for name, *flags in (("pull", "localhost:1/app"), ("mount", *bind, "busybox")):
        create = ("create", "--detach", "--no-resolve-image", "--constraint", "node.hostname==m1", "--name", name)
        web.pyswarm("m1", "service", *create, *flags)

    def explains(name: str, *texts: str) -> bool:
        output = web.pyswarm("m1", "service", "explain", name)
        return all(text in output for text in texts)

    image = ("image localhost:1/app:latest is not on this node and cannot be pulled", "let m1 connect to the registry")
    wait_for("the rejected image is explained", ignoring_errors(lambda: explains("pull", *image)))
    path = ("bind source path does not exist: /none", "create the path on m1")
    wait_for("the rejected mount is explained", ignoring_errors(lambda: explains("mount", *path)))
    web.pyswarm("m1", "service", "rm", "pull", "mount")


def test_containers_and_routing_survive_if_all_daemons_are_killed(web: Cluster) -> None:
    before = containers_of_web(web)
    for host in web.hosts:
        os.kill(web.daemon(host.name), signal.SIGKILL)
    assert containers_of_web(web) == before
    for host in web.hosts:
        assert web.answers(host, PORT, 3)
    for host in web.hosts:
        host.start_daemon()
    web.wait_ready(5)
    assert containers_of_web(web) == before


@pytest.fixture(scope="module")
def named(web: Cluster) -> Iterator[Container]:
    """Return the container of the service `named`. A server in it answers `task` and the client's address."""
    ports = [f"--publish={NAMED_PORT}:80/{protocol}" for protocol in ("tcp", "udp", "sctp")]
    web.pyswarm("m1", "service", "create", "--detach", "--name", "named", *ports, "busybox", "sleep", "100000")
    (container,) = containers(web, "named", 1)
    # The server ends when the `with` statement closes its standard input.
    with subprocess.Popen(container.python(SERVE), stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        assert server.stdout is not None
        assert server.stdout.readline() == b"ready\n"
        yield container


def test_task_sees_the_address_of_the_client_through_every_node(web: Cluster, named: Container) -> None:
    def respond(host: Host) -> str:
        try:
            return ask(host.address, NAMED_PORT)
        except OSError:  # the node does not forward the port yet
            return ""

    for host in web.hosts:
        with closing(udp_client(host.address, NAMED_PORT)) as client:
            expected = f"task {client.getsockname()[0]}"
            wait_for("the kernel forwards connections", lambda host=host, expected=expected: respond(host) == expected)
            assert ask_again(client) == expected
        with closing(Association(host.address, NAMED_PORT)) as association:
            assert association.server == expected


def test_nodes_and_tasks_reach_a_published_port_through_every_node(web: Cluster, named: Container) -> None:
    """The relay forwards the connections of nodes that the entry node knows, and the kernel those of the others."""
    nodes = [host.address for host in web.hosts]
    clients = [host.command(*python(ASK, *nodes, "127.0.0.1")) for host in web.hosts]
    for command in (*clients, named.python(ASK, *nodes)):
        assert subprocess.run(command, capture_output=True, text=True).stdout == "reached\n"


@spoils_fixtures
def test_removed_service_has_no_containers_and_no_port(web: Cluster) -> None:
    web.pyswarm("m1", "service", "rm", "web")
    wait_for("all containers are removed", lambda: not containers_of_web(web))
    wait_for("the port is closed", lambda: not any(fetch(host.address, PORT) for host in web.hosts))
