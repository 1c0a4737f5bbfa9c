"""Tests nodes that restart, and managers whose port is in use or whose address is unreachable.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

import os
import signal

import pytest

from tests.support.lab.cluster import Cluster, ignoring_errors, port_in_use
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]
_ERROR = "the manager on this node cannot run"


def test_INT_01_only_the_killed_leader_is_marked_as_down(cluster: Cluster) -> None:
    old = cluster.leader()
    other = next(name for name in ("m1", "m2", "m3") if name != old)
    went_down: set[str] = set()

    def settled() -> bool:
        nodes = cluster.nodes(other)
        went_down.update(name for name, node in nodes.items() if node["Status"]["State"] == "down")
        return sum(node["Status"]["State"] == "ready" for node in nodes.values()) == 4

    os.kill(cluster.daemon(old), signal.SIGKILL)
    wait_for(
        "the killed leader is down and four nodes are ready", ignoring_errors(lambda: settled() and bool(went_down))
    )
    cluster.dev("poweron", old)  # the host is on, and lacks only the daemon
    cluster.wait_ready(5, other)
    assert went_down == {old}


def test_INT_03_manager_waits_until_its_port_is_free(cluster: Cluster) -> None:
    name = next(name for name in ("m1", "m2", "m3") if name != cluster.leader())
    host = cluster.host(name)
    os.kill(cluster.daemon(name), signal.SIGTERM)
    wait_for("the daemon has stopped", lambda: not any(" daemon" in c for c in host.processes().values()))
    with port_in_use(host, 2377):
        host.start_daemon()
        wait_for("the error is shown", lambda: _ERROR in cluster.pyswarm(name, "info", check=False))
    wait_for("the manager answers", ignoring_errors(lambda: len(cluster.nodes(name)) == 5))


def test_manager_with_an_unreachable_address_is_refused(cluster: Cluster) -> None:
    leader = cluster.leader()
    cluster.pyswarm("w2", "leave")
    wait_for("w2 is down", ignoring_errors(lambda: cluster.nodes(leader)["w2"]["Status"]["State"] == "down"))
    cluster.pyswarm(leader, "node", "rm", "w2")
    token = cluster.token("manager", leader).encode()
    to = f"{cluster.host(leader).address}:2377"
    output = cluster.pyswarm(
        "w2", "join", "--advertise-addr", "203.0.113.9", "--token", "-", to, input=token, check=False
    )
    assert "203.0.113.9:2377" in output
    assert "advertise an address that the other managers can reach" in output
    assert len(cluster.api(leader).get("/nodes")) == 4
    assert "Swarm: inactive" in cluster.pyswarm("w2", "info")
    cluster.join("w2", "worker", leader)
    cluster.wait_ready(5, leader)
