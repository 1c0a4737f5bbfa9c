"""Tests nodes with a damaged log, another cluster's state or a full disk.

The error must say how to repair the node. The cluster and the node's containers must keep running. The id S8 in a test
name refers to docs/internals/raft.md.
"""

import base64
import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from uuid import uuid4

import pytest

from raft.storage.frame import frame
from tests.e2e.cluster.service_writer import ServiceWriter
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import LONG_HEARTBEAT, Cluster, ignoring_errors, new_hosts
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(300)]
PORT = 8080
TASKS = 5
STATE = "/var/lib/pyswarm"


@pytest.fixture(scope="module")
def web() -> Iterator[Cluster]:
    """Run a service on a cluster whose managers each have a small disk for their state."""
    with new_hosts(managers=3, workers=2) as hosts:
        for name in ("m1", "m2", "m3"):
            hosts.host(name).run("mount", "-t", "tmpfs", "-o", "size=40m,mode=700", "tmpfs", STATE)
        hosts.form(*LONG_HEARTBEAT)
        hosts.serve("web", TASKS, PORT)
        yield hosts


@pytest.fixture(scope="module")
def two_clusters(web: Cluster) -> Cluster:
    """Move w2 to a second cluster."""
    web.pyswarm("w2", "leave")
    web.pyswarm(web.leader(), "node", "rm", "--force", "w2")
    web.init("w2")
    return web


def test_S8_damaged_log_can_be_repaired_as_the_error_says(web: Cluster) -> None:
    victim, other = web.follower(), web.leader()
    node_id, before = web.nodes(other)[victim]["ID"], _settled_containers(web, victim)
    web.stop_daemon(victim)
    damaged = max(_raft(web, victim).glob("*.wal"), key=lambda path: path.stat().st_size)
    content = bytearray(damaged.read_bytes())
    content[len(content) // 2] ^= 1
    damaged.write_bytes(content)
    web.host(victim).start_daemon()

    web.wait_for_error(victim, f"cannot run: {STATE}/raft/{damaged.name}: a record is damaged at byte")
    for command in (("node", "ls"), ("service", "ls"), ("service", "create", "busybox"), ("join-token", "worker")):
        output = web.pyswarm(victim, *command, check=False)
        assert "a record is damaged at byte" in output
        assert f"on one of them run `pyswarm node demote {node_id}`" in output
    assert "a record is damaged at byte" in web.host(victim).path("/var/log/pyswarm.log").read_text()
    assert damaged.read_bytes() == content
    wait_for(
        "the manager is unreachable", ignoring_errors(lambda: _manager_status(web, victim, other) == "unreachable")
    )
    web.check_runs_tasks(victim, other)
    assert web.containers(victim) == before
    web.pyswarm(other, "service", "create", "-d", "--name", "meanwhile", "--replicas", "0", "busybox")

    web.pyswarm(other, "node", "demote", node_id)
    web.pyswarm(other, "node", "promote", node_id)
    wait_for("the manager answers again", ignoring_errors(lambda: "meanwhile" in web.pyswarm(victim, "service", "ls")))
    assert not web.error(victim)
    assert web.containers(victim) == before


def test_manager_starts_if_the_last_log_record_is_incomplete(web: Cluster) -> None:
    victim, other = web.follower(), web.leader()
    web.stop_daemon(victim)
    torn = max(_raft(web, victim).glob("*.wal"))
    size = torn.stat().st_size
    with torn.open("ab") as file:
        file.write(frame(bytes(range(200)))[:100])
    web.host(victim).start_daemon()
    wait_for("the manager is reachable", ignoring_errors(lambda: _manager_status(web, victim, other) == "reachable"))
    wait_for("the manager answers", ignoring_errors(lambda: "web" in web.pyswarm(victim, "service", "ls")))
    assert torn.stat().st_size == size


def test_log_of_another_cluster_can_be_replaced_as_the_error_says(two_clusters: Cluster) -> None:
    victim, other = two_clusters.follower(), two_clusters.leader()
    other_id, own_id = (two_clusters.api(name).get("/swarm")["ID"] for name in ("w2", other))
    node_id, before = two_clusters.nodes(other)[victim]["ID"], _settled_containers(two_clusters, victim)
    two_clusters.stop_daemon(victim)
    raft = _raft(two_clusters, victim)
    shutil.rmtree(raft)
    shutil.copytree(_raft(two_clusters, "w2"), raft)
    two_clusters.host(victim).start_daemon()
    error = f"{STATE}/raft holds the log of cluster {other_id}, but this is cluster {own_id}"
    two_clusters.wait_for_error(victim, error)
    output = two_clusters.pyswarm(victim, "node", "ls", check=False)
    assert error in output
    assert (
        f"If this node's own log is lost, move {STATE}/raft away. Then, on another manager, run "
        f"`pyswarm node demote {node_id}`" in output
    )
    assert two_clusters.containers(victim) == before

    two_clusters.host(victim).run("mv", f"{STATE}/raft", "/run/other-raft")
    two_clusters.wait_for_error(victim, "has lost its log; demote it, then promote it again")
    two_clusters.pyswarm(other, "node", "demote", node_id)
    two_clusters.pyswarm(other, "node", "promote", node_id)
    wait_for(
        "the manager is reachable", ignoring_errors(lambda: _manager_status(two_clusters, victim, other) == "reachable")
    )
    wait_for("the node has no error", lambda: not two_clusters.error(victim))
    assert two_clusters.containers(victim) == before


def test_node_refuses_the_managers_of_another_cluster(two_clusters: Cluster) -> None:
    leader, before = two_clusters.leader(), _settled_containers(two_clusters, "w1")
    two_clusters.stop_daemon("w1")
    state = two_clusters.host("w1").path(STATE)
    saved = (state / "node.json").read_text()
    manager = two_clusters.host("m1").address
    assert manager in saved
    (state / "node.json").write_text(saved.replace(manager, two_clusters.host("w2").address))
    for database in state.glob("worker.db*"):
        database.unlink()
    two_clusters.host("w1").start_daemon()
    other_manager = f"{two_clusters.host('w2').address}:2377"
    error = "the server has no valid certificate of this node's cluster"
    two_clusters.wait_for_error("w1", f"{other_manager}: {error}")
    assert "`pyswarm leave --force` and join again" in two_clusters.error("w1")
    assert two_clusters.containers("w1") == before
    assert {node["Description"]["Hostname"] for node in two_clusters.api("w2").get("/nodes")} == {"w2"}
    two_clusters.stop_daemon("w1")
    (state / "node.json").write_text(saved)
    two_clusters.host("w1").start_daemon()
    two_clusters.check_runs_tasks("w1", leader)
    wait_for("the node has no error", lambda: not two_clusters.error("w1"))


@spoils_fixtures
def test_full_disk_of_the_leader_loses_no_acknowledged_write(web: Cluster) -> None:
    leader = web.leader()
    host, before = web.host(leader), _settled_containers(web, leader)
    with ServiceWriter(web) as writer:
        writer.more(10)
        host.run("sh", "-c", f"cat /dev/zero > {STATE}/filler; true")
        _fill_log(web, leader, through=leader)
        writer.more(10)
    other = wait_for("another manager is the leader", lambda: name if (name := web.leader()) != leader else "")
    assert set(writer.acknowledged) <= {service["Spec"]["Name"] for service in web.api(other).get("/services")}
    output = web.pyswarm(leader, "node", "ls", check=False)
    assert "this node cannot serve the request: the manager on this node" in output
    assert "free some disk space" in output
    wait_for(
        "the manager is unreachable", ignoring_errors(lambda: _manager_status(web, leader, other) == "unreachable")
    )
    web.check_runs_tasks(leader, other)
    assert set(before) <= set(web.containers(leader))

    web.stop_daemon(leader)
    host.start_daemon()
    _fill_log(web, leader, through=other)  # a clean stop frees SQLite's temporary files, so the last entry may fit now
    web.check_runs_tasks(leader, other)
    assert set(before) <= set(web.containers(leader))

    host.run("rm", f"{STATE}/filler")
    wait_for(
        "the manager answers again",
        ignoring_errors(lambda: writer.acknowledged[-1] in web.pyswarm(leader, "service", "ls")),
    )
    wait_for("the node has no error", lambda: not web.error(leader))


def _fill_log(cluster: Cluster, name: str, through: str) -> None:
    """Create large configs through a manager, until the manager `name` reports that its disk is full."""

    def has_used_its_reserve() -> bool:
        config = {"Name": uuid4().hex, "Data": base64.b64encode(os.urandom(400_000)).decode()}
        ignoring_errors(lambda: cluster.api(through).post("/configs/create", config))()
        return "No space left on device" in cluster.error(name)

    wait_for(f"the log of {name} is full", has_used_its_reserve)


def _settled_containers(cluster: Cluster, name: str) -> list[str]:
    """Wait until all tasks run on the cluster's nodes, and return the host's containers.

    The tasks of a node that has left move to other nodes.
    """
    leader = cluster.leader()
    ids = {hostname: node["ID"] for hostname, node in cluster.nodes(leader).items()}

    def settled() -> tuple[list[str]] | None:
        tasks = [task for task in cluster.running("web", leader) if task["NodeID"] in ids.values()]
        expected = {task["Status"]["ContainerStatus"]["ContainerID"] for task in tasks if task["NodeID"] == ids[name]}
        found = cluster.containers(name)
        return (found,) if len(tasks) == TASKS and set(found) == expected else None

    return wait_for("all tasks run and match the containers", ignoring_errors(settled))[0]


def _raft(cluster: Cluster, name: str) -> Path:
    return cluster.host(name).path(f"{STATE}/raft")


def _manager_status(cluster: Cluster, name: str, observer: str) -> str:
    status = cluster.nodes(observer)[name].get("ManagerStatus") or {}
    return str(status.get("Reachability", ""))
