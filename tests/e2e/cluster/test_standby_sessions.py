"""Standby sessions between real daemons, and their return after a manager's power cut."""

import time

import pytest

from core.timing import timing
from tests.e2e.shared_cluster import SharedCluster
from tests.support.lab.cluster import Cluster, ignoring_errors
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(400)]
MANAGERS = ("m1", "m2", "m3")
PORT = 8080


@pytest.fixture(scope="module")
def cluster(shared: SharedCluster) -> Cluster:
    """Return a new cluster. After five minutes on busy CPUs, a node registers again to report them."""
    shared.close()
    return shared.take()


def test_worker_stays_ready_when_the_leader_hangs_and_the_leader_returns_after_a_power_cut(cluster: Cluster) -> None:
    cluster.serve("web", 1, PORT, "m1", "--constraint", "node.hostname==w1")
    containers = cluster.containers("w1")
    time.sleep(timing(5).agent.standby_interval)  # from outside, a standby session looks like a spare connection
    wait_for("w1 is connected to all managers", lambda: all(_connections(cluster, name) for name in MANAGERS))
    old = cluster.leader()
    before = {name: _connections(cluster, name) for name in MANAGERS if name != old}
    worker = cluster.nodes(old)["w1"]

    with cluster.host(old).stalled():
        new = wait_for(
            "a new leader", ignoring_errors(lambda: next((name for name in before if _leads(cluster, name)), ""))
        )
        cluster.pyswarm(new, "service", "scale", "--detach", "web=2")
        cluster.wait_running("web", 2, new)

        assert cluster.nodes(new)["w1"] == worker, "w1 must stay ready, without any change"
        assert _connections(cluster, new) == before[new]
        assert set(containers) < set(cluster.containers("w1"))
        assert len(cluster.tasks("web", new)) == 2
        cluster.answers(cluster.host(new), PORT, 2)

        cluster.host(old).poweroff()
    wait_for("the old leader is down", lambda: cluster.nodes(new)[old]["Status"]["State"] == "down")
    cluster.host(old).boot()
    cluster.wait_ready(5, new)
    wait_for("a write through the old leader", ignoring_errors(lambda: cluster.pyswarm(old, "service", "rm", "web")))
    wait_for("w1 is connected to the old leader", lambda: _connections(cluster, old))


def _leads(cluster: Cluster, name: str) -> bool:
    node_id = cluster.api(name).get("/info")["Swarm"]["NodeID"]
    return bool(cluster.api(name).get(f"/nodes/{node_id}")["ManagerStatus"].get("Leader"))


def _connections(cluster: Cluster, manager: str) -> set[str]:
    """Return the local addresses of w1's connections to the manager."""
    listed = cluster.host("w1").run(
        "ss", "-Htn", "state", "established", "dst", f"{cluster.host(manager).address}:2377"
    )
    return {line.split()[2] for line in listed.stdout.decode().splitlines()}
