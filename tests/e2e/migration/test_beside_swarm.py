"""pyswarm on the machines of a running Docker Swarm."""

import json
from collections.abc import Iterator
from ipaddress import IPv4Network
from pathlib import Path
from typing import Any

import pytest

from pyswarm.common.socket_path import DEFAULT_SOCKET
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import fetch
from tests.support.lab.swarm import Swarm, new_swarm, web_service
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]


def shop(port: int) -> dict[str, Any]:
    """Return a stack whose service `web` answers only if it reaches `api`, which runs on w1."""
    serve = "mkdir /www; httpd -h /www; while :; do timeout 2 wget -qO p api && mv p /www/index.html; sleep 1; done"
    services = {
        "web": web_service(port, command=["sh", "-c", serve]),
        "api": web_service(hostname="api-{{.Node.ID}}", deploy={"placement": {"constraints": ["node.hostname==w1"]}}),
    }
    return {"version": "3.8", "services": services}


@pytest.fixture(scope="module")
def swarm() -> Iterator[Swarm]:
    """Return a Swarm with a stack, unused networks, a stopped task and an unused volume. pyswarm has no cluster yet."""
    with new_swarm(1, 1) as swarm:
        swarm.deploy("shop", shop(8080))
        swarm.docker("m1", "network", "create", "--driver=overlay", "--attachable", "spare")
        swarm.docker("m1", "network", "create", "--driver=overlay", "--subnet=10.16.0.0/24", "fixed")
        once = ("--name=once", "--restart-condition=none", "--constraint=node.hostname==m1", "--no-resolve-image")
        swarm.docker("m1", "service", "create", "--detach", *once, "busybox", "true")
        swarm.docker("m1", "volume", "create", "data")
        swarm.wait_running("shop_web", 2)
        wait_for("a task has ended", lambda: swarm.cluster.containers("m1", all=True, status=["exited"]))
        yield swarm


def docker(swarm: Swarm, host: str, *arguments: str) -> str:
    """Run the docker command against pyswarm's socket, and return its output, also after a failure."""
    done = swarm.cluster.host(host).run("docker", "--host", f"unix://{DEFAULT_SOCKET}", *arguments, check=False)
    return (done.stdout + done.stderr).decode()


def assert_served(swarm: Swarm, port: int, node_id: str) -> None:
    for host in swarm.cluster.hosts:
        wait_for(f"{host.name} serves {port}", lambda host=host: fetch(host.address, port) == f"api-{node_id}")


def test_check_names_swarms_port_and_gives_no_destructive_advice(swarm: Swarm) -> None:
    for host in ("m1", "w1"):
        output = swarm.cluster.pyswarm(host, "check")
        assert "Docker Swarm uses UDP 4789" in output
        assert "pyswarm uses TCP 2387, TCP 2388, TCP 7947, UDP 7948" in output
        assert "`pyswarm migrate" in output
        assert "leave" not in output
    assert "UDP 4799" in swarm.cluster.pyswarm("m1", "check", "--no-encrypt-networks")
    assert "uses UDP 4789 too" in swarm.cluster.pyswarm("m1", "check", "--data-path-port=4789", check=False)


@spoils_fixtures
def test_cluster_lives_beside_swarm_from_its_creation_to_its_end(swarm: Swarm, tmp_path: Path) -> None:
    create_and_deploy_without_flags(swarm, tmp_path)
    check_that_the_socket_spares_swarms_objects_and_leave(swarm)
    check_that_swarms_udp_port_prevents_a_join(swarm)


def create_and_deploy_without_flags(swarm: Swarm, tmp_path: Path) -> None:
    cluster, tasks = swarm.cluster, swarm.running("shop_web")
    output = cluster.pyswarm("m1", "init")
    assert "open TCP 2387 and 2388 on managers, and TCP 7947 and UDP 7948 on all nodes" in output
    command = next(line for line in output.splitlines() if "pyswarm join --token" in line).split()[1:]
    assert "pyswarm migrate plan" in cluster.pyswarm("w1", *command)
    cluster.wait_ready(2)

    (tmp_path / "shop.yml").write_text(json.dumps(shop(8081)))  # a host port cannot be open twice
    cluster.pyswarm("m1", "stack", "deploy", "-c", str(tmp_path / "shop.yml"), "shop")
    assert_served(swarm, 8081, cluster.nodes()["w1"]["ID"])
    cluster.serve("mesh", 2, 8082)
    cluster.answers(cluster.host("w1"), 8082, 2)

    subnet = cluster.api("m1").get("/networks/shop_default")["IPAM"]["Config"][0]["Subnet"]
    assert IPv4Network(subnet) > IPv4Network("10.16.0.0/24"), "Swarm keeps its subnets, and room for more"
    assert swarm.running("shop_web") == tasks
    for task in tasks:  # Swarm's network still carries packets between the nodes
        host = next(name for name, node in swarm.nodes().items() if node["ID"] == task["NodeID"])
        container = task["Status"]["ContainerStatus"]["ContainerID"]
        assert swarm.nodes()["w1"]["ID"] in swarm.docker(host, "exec", container, "wget", "-qO-", "api")
    assert_served(swarm, 8080, swarm.nodes()["w1"]["ID"])
    assert "UDP 7948" in cluster.pyswarm("w1", "check", cluster.host("m1").address)


def check_that_the_socket_spares_swarms_objects_and_leave(swarm: Swarm) -> None:
    cluster = swarm.cluster
    networks = {item["Id"]: item["Name"] for item in swarm.api().get("/networks") if item["Scope"] == "swarm"}
    containers = {task["Status"]["ContainerStatus"]["ContainerID"] for task in swarm.api().get("/tasks")}
    for host in ("m1", "w1"):
        assert not networks.keys() & set(docker(swarm, host, "network", "ls", "-q", "--no-trunc").split())
        listed = set(docker(swarm, host, "ps", "-aq", "--no-trunc").split())
        assert listed == set(cluster.containers(host, all=True)) - containers
        events = docker(swarm, host, "events", "--since=1h", "--until=0s", "--format={{.Actor.ID}}").split()
        assert listed <= set(events)
        assert not {*containers, *networks}.intersection(events)
        assert "network spare not found" in docker(swarm, host, "create", "--network=spare", "busybox")

    mine = docker(swarm, "m1", "create", "--name=mine", "busybox").strip()
    assert mine in cluster.containers("m1", all=True)
    docker(swarm, "m1", "network", "create", "mine")
    assert swarm.api().get("/networks/mine")
    for ref in ("spare", next(key for key, name in networks.items() if name == "spare")):
        for command in (("inspect", ref), ("rm", ref), ("connect", ref, "mine")):
            output = docker(swarm, "m1", "network", *command)
            assert "not found" in output or "No such network" in output
    (ended,) = containers.intersection(cluster.containers("m1", all=True, status=["exited"]))
    running = containers.intersection(cluster.containers("m1")).pop()
    for command in (("rm", ended), ("start", ended), ("stop", running), ("exec", running, "true"), ("logs", running)):
        assert "belongs to Docker Swarm" in docker(swarm, "m1", *command)
    assert "no volume was removed" in docker(swarm, "m1", "volume", "prune", "--force")
    cluster.pyswarm("m1", "stack", "rm", "shop")
    docker(swarm, "m1", "system", "prune", "--force")

    assert mine not in cluster.containers("m1", all=True)
    left = {item["Id"]: item["Name"] for item in swarm.api().get("/networks")}
    assert "mine" not in left.values()
    assert networks.items() <= left.items()
    assert ended in cluster.containers("m1", all=True)
    assert swarm.api().get("/volumes/data")

    cluster.pyswarm("w1", "leave")
    cluster.pyswarm("m1", "leave", "--force")
    assert containers == {item for host in ("m1", "w1") for item in cluster.containers(host, all=True)}
    assert_served(swarm, 8080, swarm.nodes()["w1"]["ID"])


def check_that_swarms_udp_port_prevents_a_join(swarm: Swarm) -> None:
    cluster = swarm.cluster
    swarm.docker("m1", "swarm", "leave", "--force")
    cluster.init("m1")
    join = ("join", "--token", cluster.token("worker"), f"{cluster.host('m1').address}:2377")
    assert "and so does Docker Swarm on this machine" in cluster.pyswarm("w1", *join, check=False)
    assert list(cluster.nodes()) == ["m1"]
