"""Tests nodes whose daemon or engine stops, nodes that are drained, promoted, demoted or removed, and nodes that leave.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

import os
import signal

import pytest

from pyswarm.tools.dev.shell import LabError
from tests.support.lab.cluster import Cluster, ignoring_errors
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]
PORT = 8080


@pytest.fixture(scope="module")
def web(cluster: Cluster) -> Cluster:
    cluster.serve("web", 5, PORT)
    return cluster


def test_metrics_are_served_on_localhost(web: Cluster) -> None:
    def served() -> str:
        output = web.host("m1").run("busybox", "wget", "-qO-", "http://127.0.0.1:9377/metrics").stdout.decode()
        return output if 'swarm_manager_nodes{state="ready"} 5.0' in output else ""

    assert "swarm_raft_applied_index" in wait_for("five nodes are ready", served)


def test_containers_and_ports_survive_a_stopped_daemon(web: Cluster) -> None:
    before = web.containers("w1")
    with web.long_heartbeat():
        web.stop_daemon("w1")
        assert web.containers("w1") == before
        assert len(web.answers(web.host("w1"), PORT, 5)) == 5
        web.start_daemons("w1")
        web.check_runs_tasks("w1")
    assert web.containers("w1") == before


@pytest.mark.nightly
def test_tasks_run_again_after_the_engine_could_not_start(web: Cluster) -> None:
    w2 = web.host("w2")
    engine = next(pid for pid, command in w2.processes().items() if command.startswith("dockerd"))
    os.kill(engine, signal.SIGTERM)
    wait_for("the engine has stopped", lambda: not any(c.startswith("dockerd") for c in w2.processes().values()))
    settings = w2.path("/etc/docker/daemon.json")
    settings.write_text("nonsense")
    try:
        w2.start_engine()
        with pytest.raises(LabError, match=r"(?s)the engine of w2 has ended: .*unable to configure the Docker daemon"):
            w2.wait_for_engine()
    finally:
        settings.unlink()
        w2.start_engine()
        w2.wait_for_engine()
    web.wait_running("web", 5)
    wait_for("w2 is ready", ignoring_errors(lambda: web.nodes()["w2"]["Status"]["State"] == "ready"))
    wait_for("replaced containers end", lambda: sum(len(web.containers(host.name)) for host in web.hosts) == 5)


def test_drained_node_has_no_tasks_until_it_is_active_again(web: Cluster) -> None:
    node_id = web.nodes()["w1"]["ID"]
    web.pyswarm("m1", "node", "update", "--availability", "drain", "w1")
    wait_for(
        "no task runs on w1", ignoring_errors(lambda: node_id not in {task["NodeID"] for task in web.running("web")})
    )
    web.wait_running("web", 5)
    wait_for("w1 has no containers", lambda: not web.containers("w1"))
    web.pyswarm("m1", "node", "update", "--availability", "active", "w1")
    web.pyswarm("m1", "service", "scale", "web=6")
    assert node_id in {task["NodeID"] for task in web.wait_running("web", 6)}
    web.pyswarm("m1", "service", "scale", "web=5")


def test_ROL_01_worker_is_promoted_and_demoted(web: Cluster) -> None:
    web.pyswarm("m1", "node", "promote", "w2")
    wait_for("w2 is a manager", ignoring_errors(lambda: _is_manager(web, "w2", "m1")))
    wait_for("w2 answers as a manager", ignoring_errors(lambda: "w2" in web.pyswarm("w2", "node", "ls")))
    web.pyswarm("m1", "node", "demote", "w2")
    wait_for("w2 is a worker", ignoring_errors(lambda: not web.nodes()["w2"].get("ManagerStatus")))
    wait_for("w2 answers as a worker", lambda: "not a swarm manager" in web.pyswarm("w2", "node", "ls", check=False))
    web.wait_ready(5)


@pytest.mark.nightly
def test_ROL_01_leader_is_demoted_and_promoted_again(web: Cluster) -> None:
    leader = web.leader()
    other = next(name for name in ("m1", "m2", "m3") if name != leader)
    web.pyswarm(other, "node", "demote", leader)
    wait_for("the old leader is a worker", ignoring_errors(lambda: not web.nodes(other)[leader].get("ManagerStatus")))
    web.pyswarm(other, "node", "promote", leader)
    wait_for(
        "the old leader is a manager again",
        ignoring_errors(lambda: _is_manager(web, leader, other)),
    )
    web.wait_ready(5, other)


def test_CA_10_certificate_of_a_removed_node_is_refused(web: Cluster) -> None:
    old = web.nodes()["w2"]["ID"]
    web.pyswarm("m1", "node", "rm", "--force", "w2")
    assert "w2" not in web.nodes()
    wait_for("w2 shows the error", lambda: "removed" in web.pyswarm("w2", "info"))
    web.pyswarm("w2", "leave", "--force")
    web.join("w2", "worker")
    web.wait_ready(5)
    assert web.nodes()["w2"]["ID"] != old


@pytest.mark.nightly
def test_node_that_left_joins_again_and_gets_no_tasks_until_its_engine_runs(web: Cluster) -> None:
    old, w2 = web.nodes()["w2"]["ID"], web.host("w2")
    assert "Node left the swarm" in web.pyswarm("w2", "leave")
    assert web.containers("w2") == []
    wait_for("w2 is down", ignoring_errors(lambda: web.nodes()["w2"]["Status"]["State"] == "down"))
    web.pyswarm("m1", "node", "rm", old)
    w2.run("sh", "-c", "kill $(pidof dockerd)")
    web.join("w2", "worker")
    node = wait_for(
        "the error of w2's engine is shown",
        ignoring_errors(
            lambda: next((n for n in web.nodes().values() if "ngine" in n["Status"].get("Message", "")), None)
        ),
    )
    assert node["ID"] != old
    assert node["Status"]["State"] == "down"
    web.pyswarm("m1", "service", "scale", "web=7")
    assert node["ID"] not in {task["NodeID"] for task in web.wait_running("web", 7)}
    w2.start_engine()
    web.wait_ready(5)
    web.pyswarm("m1", "service", "scale", "web=5")


@pytest.mark.release
def test_manager_leaves_only_by_force(web: Cluster) -> None:
    output = web.pyswarm("m2", "leave", check=False)
    assert "--force" in output
    web.pyswarm("m2", "leave", "--force")
    assert web.containers("m2") == []
    wait_for("m2 is down", ignoring_errors(lambda: web.nodes("m3")["m2"]["Status"]["State"] == "down"))
    web.pyswarm("m3", "node", "demote", "m2")
    wait_for("m2 is removed", ignoring_errors(lambda: "m2" in web.pyswarm("m3", "node", "rm", "m2")))
    web.join("m2", "manager", "m3")
    web.wait_ready(5, "m3")


def _is_manager(cluster: Cluster, name: str, observer: str) -> bool:
    return (cluster.nodes(observer)[name].get("ManagerStatus") or {}).get("Reachability") == "reachable"
