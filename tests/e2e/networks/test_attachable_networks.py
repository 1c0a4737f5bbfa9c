"""Standalone containers in the cluster's networks, started with the docker command on any node."""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.containers import ANSWER, SERVER, Container, containers
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(300)]

CLIENTS = Path(__file__).parents[2] / "clients"
DOCKER = ("docker", "--host", "unix:///run/pyswarm/pyswarm.sock")


@pytest.fixture(scope="module")
def back() -> Iterator[Cluster]:
    """Return a cluster of three nodes with the attachable network `back`, and the service `api` in this network.

    m1 has a firewall and a stub resolver.
    """
    with new_hosts(managers=1, workers=2, hardened=("m1",)) as hosts:
        hosts.host("m1").run("iptables", "-A", "INPUT", "-p", "udp", "--dport", "4790", "-j", "ACCEPT")
        hosts.form("--data-path-port", "4790")
        hosts.pyswarm("m1", "network", "create", "--attachable", "--subnet", "10.9.0.0/24", "back")
        hosts.pyswarm("m1", "service", "create", "--name", "api", "--network", "back", "--mode", "global", *SERVER)
        yield hosts


PROJECT = f"""
version: "3.8"
services:
  app:
    image: busybox
    command: {json.dumps(SERVER[1:])}
    networks: [default, back]
  store:
    image: busybox
    command: {json.dumps(SERVER[1:])}
networks:
  back:
    external: true
"""


def docker(cluster: Cluster, host: str, *arguments: str, check: bool = True) -> str:
    """Run the docker command with the socket of the host's daemon, and return its output."""
    done = cluster.host(host).run(*DOCKER, *arguments, check=check, timeout=120)
    return (done.stdout + done.stderr).decode().strip()


def run(cluster: Cluster, host: str, name: str, *flags: str) -> None:
    docker(cluster, host, "run", "-d", "--name", name, *flags, *SERVER)


def api(cluster: Cluster) -> dict[str, Container]:
    """Return the containers of the service `api`. The keys are the names of their hosts."""
    return {container.host.name: container for container in containers(cluster, "api", 3)}


def reaches(container: Container, name: str) -> bool:
    return bool(container.reached([(name, ANSWER)]))


def reaches_api(cluster: Cluster, host: str, name: str) -> bool:
    """Return whether the container `name` on `host` reaches all containers of `api` by their service's name."""
    return Container(cluster.host(host), name).ask("api", 30) == {container.id for container in api(cluster).values()}


@pytest.mark.parametrize("host", ["w1", "m1"])
def test_container_and_services_reach_each_other_by_name(back: Cluster, host: str) -> None:
    run(back, host, "tool", "--network", "back", "--network-alias", "helper")
    assert reaches_api(back, host, "tool")
    for other in ("w2", "m1"):
        for name in ("tool", "HELPER", "tool.back"):
            assert reaches(api(back)[other], name)
        (shown,) = json.loads(docker(back, other, "network", "inspect", "--verbose", "back"))
        assert [container["Name"] for container in shown["Services"][""]["Tasks"]] == ["tool"]
    docker(back, host, "rm", "-f", "tool")
    wait_for("the removed container cannot be reached", lambda: not reaches(api(back)["w2"], "tool"))


def test_container_is_connected_and_disconnected_while_it_runs(back: Cluster) -> None:
    back.pyswarm("m1", "network", "create", "--attachable", "front")
    docker(back, "w1", "network", "create", "mine")
    run(back, "w1", "late", "--network", "mine")
    run(back, "w1", "local", "--network", "mine")
    docker(back, "w1", "network", "connect", "--alias", "other", "--ip", "10.9.0.77", "back", "late")
    assert reaches_api(back, "w1", "late")
    assert reaches(Container(back.host("w1"), "late"), "local")
    for name in ("late", "other", "10.9.0.77"):
        assert reaches(api(back)["w2"], name)
    docker(back, "w1", "restart", "--time", "0", "late")
    wait_for("names resolve again", lambda: reaches(Container(back.host("w1"), "late"), "api"))
    docker(back, "w1", "network", "connect", "front", "late")
    assert "is in use by container late on node w1" in back.pyswarm("m1", "network", "rm", "front", check=False)
    assert '"front"' in docker(back, "w1", "inspect", "--format", "{{json .NetworkSettings.Networks}}", "late")
    docker(back, "w1", "network", "disconnect", "front", "late")
    back.pyswarm("m1", "network", "rm", "front")
    docker(back, "w1", "network", "disconnect", "back", "late")
    rules = Container(back.host("w1"), "late").python("import os; os.system('nft list tables')")
    wait_for("the queries are no longer redirected", lambda: b"pyswarm" not in subprocess.check_output(rules))
    docker(back, "w1", "rm", "-f", "late", "local")
    docker(back, "w1", "run", "--rm", "--network", "back", "--ip", "10.9.0.77", "busybox", "true")


@pytest.mark.nightly
def test_info_names_a_container_whose_queries_go_to_the_stub_resolver(back: Cluster) -> None:
    docker(back, "m1", "network", "create", "mine")
    for name, flags in (("stubbed", ()), ("advised", ("--dns", "10.0.0.2"))):
        run(back, "m1", name, "--network", "mine", *flags)
        docker(back, "m1", "network", "connect", "back", name)
    wait_for("names resolve", lambda: reaches(Container(back.host("m1"), "advised"), "api"))
    assert not reaches(Container(back.host("m1"), "stubbed"), "api")
    wait_for("the container is named", lambda: "container stubbed cannot resolve" in back.pyswarm("m1", "info"))
    assert "advised" not in back.pyswarm("m1", "info")
    docker(back, "m1", "rm", "-f", "stubbed", "advised")
    wait_for("the warning ends", lambda: "stubbed" not in back.pyswarm("m1", "info"))


@pytest.mark.nightly
def test_project_of_docker_compose_uses_the_network(back: Cluster) -> None:
    host = back.host("w2")

    def compose(*arguments: str) -> str:
        command = ("env", f"DOCKER_HOST={DOCKER[-1]}", "docker-compose", "--project-name", "sample", "--file", "-")
        done = host.run(*command, *arguments, input=PROJECT.encode(), timeout=120)
        return (done.stdout + done.stderr).decode()

    compose("up", "--detach")
    assert "up-to-date" in compose("up", "--detach")
    (app,) = compose("ps", "--quiet", "app").split()
    assert reaches_api(back, "w2", app)
    assert reaches(Container(host, app), "store")
    assert reaches(api(back)["m1"], "app")
    compose("down", "--timeout", "0")


@pytest.mark.nightly
def test_testcontainers_library_deploys_a_stack_and_joins_its_network(back: Cluster) -> None:
    options = ("-c", "/dev/null", "-p", "no:cacheprovider", "-k", "stack")
    pytest_command = (sys.executable, "-m", "pytest", *options, str(CLIENTS / "testcontainers_cases.py"))
    done = back.host("m1").run("env", f"DOCKER_HOST={DOCKER[-1]}", *pytest_command, check=False, timeout=200)
    assert b"1 passed" in done.stdout, done.stdout.decode()


@pytest.mark.nightly
def test_address_is_released_if_the_container_is_removed_while_the_daemon_is_down(back: Cluster) -> None:
    back.pyswarm("m1", "network", "create", "--attachable", "front")
    for name in ("first", "second"):
        run(back, "w1", name, "--network", "front")
    back.host("w1").run("docker", "rm", "-f", "first")
    wait_for("the address is released", lambda: "second" in back.pyswarm("m1", "network", "rm", "front", check=False))
    back.stop_daemon("w1")
    back.host("w1").run("docker", "rm", "-f", "second")
    back.host("w1").start_daemon()
    wait_for("the network is unused", lambda: "in use" not in back.pyswarm("m1", "network", "rm", "front", check=False))


def test_network_that_is_not_attachable_is_refused_with_the_message_of_docker(back: Cluster) -> None:
    back.pyswarm("m1", "network", "create", "closed")
    refused = docker(back, "w1", "run", "--network", "closed", "busybox", "true", check=False)
    reason = "rpc error: code = PermissionDenied desc = network closed not manually attachable"
    assert f"Could not attach to network closed: {reason}" in refused
    assert "network nosuch not found" in docker(back, "w1", "run", "--network", "nosuch", "busybox", check=False)


@spoils_fixtures
def test_containers_are_disconnected_when_their_node_leaves(back: Cluster) -> None:
    back.pyswarm("m1", "network", "create", "--attachable", "last")
    run(back, "w2", "left", "--network", "last")
    back.pyswarm("w2", "leave")
    networks = back.host("w2").run("docker", "inspect", "--format", "{{json .NetworkSettings.Networks}}", "left")
    assert networks.stdout.strip() == b"{}"
    assert "in use by container left" in back.pyswarm("m1", "network", "rm", "last", check=False)
    back.pyswarm("m1", "node", "rm", "--force", "w2")
    back.pyswarm("m1", "network", "rm", "last")
