"""Tests clusters with a killed or frozen leader, and with hosts that lose their power or their network.

The network fails in one or both directions.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

import os
import re
import signal
import time
from collections.abc import Callable
from contextlib import ExitStack

import pytest

from tests.e2e.cluster.service_writer import ServiceWriter
from tests.e2e.cluster.slow_link import slow_link
from tests.support.lab.cluster import Cluster, ignoring_errors
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]
MANAGERS = ("m1", "m2", "m3")
PORT = 8080
HIDDEN = b"correct-horse-battery-staple"
SEVERAL_ELECTIONS = 5.0


@pytest.fixture(scope="module")
def web(cluster: Cluster) -> Cluster:
    """Run one task on each worker. The tasks use the secret `password`."""
    cluster.pyswarm("m1", "secret", "create", "password", "-", input=HIDDEN)
    cluster.serve("web", 2, PORT, "m1", "--constraint", "node.role==worker", "--secret", "password")
    return cluster


@pytest.mark.nightly
def test_suspension_of_all_hosts_changes_neither_leader_nor_tasks(web: Cluster) -> None:
    """The hosts stand still, like a laptop with a closed lid."""
    check = unchanged(web)
    for host in web.hosts:
        host.freeze()
    time.sleep(5)
    for host in web.hosts:
        host.thaw()
    check(8)


@pytest.mark.nightly
def test_slow_network_changes_neither_leader_nor_tasks(web: Cluster) -> None:
    """A round trip takes 100 ms, and 5 % of the packets are lost in each direction."""
    check = unchanged(web)
    with ExitStack() as links:
        for host in web.hosts:
            links.enter_context(slow_link(web.lab, host.name, delay=0.025, loss=0.025))
        with ServiceWriter(web) as writer:
            check(15)
        assert writer.acknowledged
    assert set(writer.acknowledged) <= {service["Spec"]["Name"] for service in web.api("m1").get("/services")}


def unchanged(cluster: Cluster) -> Callable[[float], None]:
    """Return a function that watches the cluster for a number of seconds.

    The function fails if another manager leads, a node is not ready, or a task is replaced.
    """
    leader = cluster.leader()
    cluster.wait_ready(5, leader)
    tasks = {task["ID"] for task in cluster.wait_running("web", 2, leader)}

    def check(seconds: float) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            nodes = cluster.nodes(leader)
            assert {node["Status"]["State"] for node in nodes.values()} == {"ready"}
            assert nodes[leader]["ManagerStatus"].get("Leader")
            time.sleep(0.3)
        assert {task["ID"] for task in cluster.running("web", leader)} == tasks

    return check


def test_RFT_01_killed_leader_loses_no_acknowledged_write(web: Cluster) -> None:
    leader = web.leader()
    daemon = web.daemon(leader)
    with ServiceWriter(web) as writer:
        writer.more(20)
        os.kill(daemon, signal.SIGKILL)
        writer.more(6)
        web.host(leader).start_daemon()
    names = {service["Spec"]["Name"] for service in web.api(web.leader()).get("/services")}
    assert set(writer.acknowledged) <= names
    web.wait_ready(5, web.leader())
    web.wait_running("web", 2, web.leader())


def test_INT_02_worker_without_power_loses_its_tasks_and_keeps_its_id(web: Cluster) -> None:
    w1 = web.host("w1")
    node_id = web.nodes()["w1"]["ID"]
    w1.poweroff()
    wait_for("w1 is down", ignoring_errors(lambda: web.nodes()["w1"]["Status"]["State"] == "down"))
    wait_for(
        "both tasks run on another node",
        ignoring_errors(lambda: [task["NodeID"] != node_id for task in web.running("web")] == [True] * 2),
    )
    w1.boot()
    wait_for("w1 is ready", ignoring_errors(lambda: web.nodes()["w1"]["Status"]["State"] == "ready"))
    assert web.nodes()["w1"]["ID"] == node_id
    wait_for("w1 has no containers", lambda: not web.containers("w1"))
    web.wait_running("web", 2)


@pytest.mark.release
def test_disconnected_leader_refuses_writes_and_rejoins(web: Cluster) -> None:
    leader = web.leader()
    other = next(name for name in MANAGERS if name != leader)
    web.host(leader).cut()
    wait_for("another manager is the leader", ignoring_errors(lambda: _leader_seen_by(web, other) not in ("", leader)))
    output = web.pyswarm(leader, "service", "create", "-d", "--name", "lost", "busybox", "true", check=False)
    assert "Error response from daemon" in output
    web.host(leader).reconnect()
    wait_for("five nodes are ready again", ignoring_errors(lambda: _count_ready(web, other) == 5))
    assert "lost" not in web.pyswarm(other, "service", "ls", "--format", "{{.Name}}").split()
    wait_for(
        "both managers have the same leader",
        ignoring_errors(lambda: _leader_seen_by(web, leader) == _leader_seen_by(web, other)),
    )


@pytest.mark.release
def test_RFT_03_cluster_reports_the_lost_quorum_and_survives_a_power_loss_of_all_hosts(web: Cluster) -> None:
    """At first, one manager keeps its power. A power loss closes no connections, so this manager notices the missing
    managers only by a timeout.
    """
    before = {service["Spec"]["Name"] for service in web.api("m1").get("/services")}
    ids = {name: node["ID"] for name, node in web.nodes("m1").items()}
    survivor = web.follower()
    for name in {*MANAGERS} - {survivor}:
        web.host(name).poweroff()
    output = web.pyswarm(survivor, "service", "create", "-d", "--name", "too-late", "busybox", check=False)
    assert "1 of 3 managers can be reached and 2 are needed" in output, output
    for host in web.hosts:
        host.poweroff()
    for host in web.hosts:
        host.boot()
    leader = web.leader()
    wait_for("five nodes are ready", ignoring_errors(lambda: _count_ready(web, leader) == 5))
    assert {service["Spec"]["Name"] for service in web.api(leader).get("/services")} == before
    assert {name: node["ID"] for name, node in web.nodes(leader).items()} == ids
    web.wait_running("web", 2, leader)
    for host in web.hosts:
        assert len(web.answers(host, PORT, 2)) == 2
    for name in ("w1", "w2"):
        for container in web.containers(name):
            assert web.host(name).run("docker", "exec", container, "cat", "/run/secrets/password").stdout == HIDDEN
        wait_for(f"{name} has no files of earlier containers", lambda name=name: has_a_folder_for_each(web, name))


def has_a_folder_for_each(cluster: Cluster, name: str) -> bool:
    """Return whether the host has one folder of secrets for each of its containers."""
    folders = cluster.host(name).run("ls", "/var/lib/pyswarm/mounts", check=False).stdout.split()
    return len(folders) == len(cluster.containers(name))


@pytest.mark.nightly
def test_frozen_leader_is_replaced_and_then_follows_the_new_leader(web: Cluster) -> None:
    leader = web.leader()
    other = next(name for name in MANAGERS if name != leader)
    web.host(leader).freeze()
    try:
        wait_for(
            "another manager is the leader", ignoring_errors(lambda: _leader_seen_by(web, other) not in ("", leader))
        )
        wait_for("four nodes are ready", ignoring_errors(lambda: _count_ready(web, other) == 4))
        _create_empty(web, other, "meanwhile")
    finally:
        web.host(leader).thaw()
    wait_for("five nodes are ready", ignoring_errors(lambda: _count_ready(web, other) == 5))
    assert "meanwhile" in web.pyswarm(leader, "service", "ls", "--format", "{{.Name}}").split()


@pytest.mark.parametrize("direction", ["in", "out"])
@pytest.mark.nightly
def test_leader_with_a_one_way_network_is_replaced(web: Cluster, direction: str) -> None:
    old = web.leader()
    other = next(name for name in MANAGERS if name != old)
    web.dev("cut", old, "--only", direction)
    new = wait_for(
        "another manager is the leader",
        ignoring_errors(lambda: (seen := _leader_seen_by(web, other)) != old and seen),
    )
    _create_empty(web, other, f"meanwhile-{direction}")
    output = web.pyswarm(old, "service", "create", "-d", "--name", f"lost-{direction}", "busybox", check=False)
    assert re.search(r"quorum|leader|may (still be|have been) made", output), output
    web.dev("mend", old)
    wait_for("three managers are reachable", ignoring_errors(lambda: _count_reachable(web, other) == 3))
    wait_for(
        "all managers have the same leader",
        ignoring_errors(lambda: {_leader_seen_by(web, m) for m in MANAGERS} == {new}),
    )
    services = web.pyswarm(old, "service", "ls", "--format", "{{.Name}}").split()
    assert f"meanwhile-{direction}" in services


@pytest.mark.parametrize("direction", ["in", "out"])
@pytest.mark.nightly
def test_follower_with_a_one_way_network_does_not_replace_the_leader(web: Cluster, direction: str) -> None:
    leader, victim = web.leader(), web.follower()
    web.host(victim).cut(direction)
    wait_for("two managers are reachable", ignoring_errors(lambda: _count_reachable(web, leader) == 2))
    time.sleep(SEVERAL_ELECTIONS)
    _create_empty(web, leader, f"without-{direction}")
    web.host(victim).reconnect()
    wait_for("three managers are reachable", ignoring_errors(lambda: _count_reachable(web, leader) == 3))
    assert f"without-{direction}" in web.pyswarm(victim, "service", "ls", "--format", "{{.Name}}").split()


def _create_empty(cluster: Cluster, manager: str, service: str) -> None:
    cluster.pyswarm(manager, "service", "create", "-d", "--name", service, "--replicas", "0", "busybox", "true")


def _count_reachable(cluster: Cluster, name: str) -> int:
    nodes = cluster.nodes(name).values()
    return sum((node.get("ManagerStatus") or {}).get("Reachability") == "reachable" for node in nodes)


def _leader_seen_by(cluster: Cluster, name: str) -> str:
    for host, node in cluster.nodes(name).items():
        if (node.get("ManagerStatus") or {}).get("Leader"):
            return host
    return ""


def _count_ready(cluster: Cluster, name: str) -> int:
    return sum(node["Status"]["State"] == "ready" for node in cluster.nodes(name).values())
