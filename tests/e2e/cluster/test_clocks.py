"""Daemons whose clocks jump. TLS uses the machine's clock, which does not jump."""

import time
from collections.abc import Iterator

import pytest

from core.clock import SECOND
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.clocks import restart_with_clock, set_clock, start_with_clock
from tests.support.lab.cluster import SILENCE, SLOW_HEARTBEAT, Cluster, new_hosts
from tests.support.system.standstill import Standstill
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(300)]
HOUR = 3600 * SECOND
DAY = 24 * HOUR


@pytest.fixture(scope="module")
def clocks() -> Iterator[Cluster]:
    """Return a cluster with the service `web`. `set_clock` changes the clocks of its daemons."""
    with new_hosts(managers=3, workers=1) as hosts:
        for host in hosts.hosts:
            start_with_clock(hosts, host.name, 0)
        hosts.form(*SLOW_HEARTBEAT)
        hosts.serve("web", 4, 8080)
        yield hosts


def test_sessions_and_leader_survive_clock_jumps_of_an_hour(clocks: Cluster) -> None:
    # A pause of the whole machine can cause an election, so that an assertion in `_jump` fails. `Standstill` suppresses
    # this error, and the loop tries again.
    while True:
        with Standstill():
            leader = clocks.leader()
            sessions = wait_for("no new session is opened", lambda leader=leader: _settled_sessions(clocks, leader))
            for offset in (HOUR, 0):  # one jump forward and one back
                _jump(clocks, offset, leader)
            assert clocks.sessions(leader) == sessions
            break
        for host in clocks.hosts:
            set_clock(clocks, host.name, 0)
    clocks.pyswarm(clocks.follower(), "service", "create", "-d", "--name", "later", "--replicas", "0", "busybox")


def _jump(clocks: Cluster, offset: int, leader: str) -> None:
    tasks = {task["ID"] for task in clocks.running("web", leader)}
    for host in clocks.hosts:
        set_clock(clocks, host.name, offset)
    # SILENCE is longer than the timeouts after which a node is down or another leader is elected.
    end = time.monotonic() + SILENCE
    while time.monotonic() < end:
        nodes = clocks.nodes(leader)
        assert {node["Status"]["State"] for node in nodes.values()} == {"ready"}
        assert nodes[leader]["ManagerStatus"].get("Leader")
        time.sleep(0.5)
    assert {task["ID"] for task in clocks.running("web", leader)} == tasks


def test_node_reports_that_its_clock_is_wrong(clocks: Cluster) -> None:
    leader, before = clocks.leader(), clocks.containers("w1")
    assert before
    # If w1 counted as down during a slow restart, it would lose its task, in this test or in the next.
    clocks.pyswarm(leader, "update", "--dispatcher-heartbeat", "12s")
    time.sleep(SILENCE / 2)  # the next heartbeat sets the longer deadline
    restart_with_clock(clocks, "w1", 100 * DAY)
    clocks.wait_for_error("w1", "correct the clock of this node or of the managers")
    assert "leave" not in clocks.error("w1")
    set_clock(clocks, "w1", 0)
    wait_for("the node has no error", lambda: not clocks.error("w1"))
    clocks.wait_ready(4, leader)
    assert clocks.containers("w1") == before


@spoils_fixtures
def test_node_joins_managers_whose_clocks_are_almost_an_hour_ahead(clocks: Cluster) -> None:
    leader = clocks.leader()
    clocks.pyswarm("w1", "leave")
    clocks.pyswarm(leader, "node", "rm", "--force", "w1")
    for name in ("m1", "m2", "m3"):
        set_clock(clocks, name, HOUR - 60 * SECOND)
    clocks.join("w1", "worker", leader)
    clocks.wait_ready(4, leader)
    for name in ("m1", "m2", "m3"):
        set_clock(clocks, name, 0)


def _settled_sessions(cluster: Cluster, leader: str) -> int:
    """Return the number of opened sessions, or 0 if another session is opened meanwhile."""
    count = cluster.sessions(leader)
    time.sleep(SILENCE)
    cluster.wait_ready(4, leader)
    return count if cluster.sessions(leader) == count else 0
