"""Schedules and shown times follow a corrected clock, and waits do not. The tests build on each other's cluster."""

import json
import time
from collections.abc import Iterator
from datetime import datetime

import pytest

from core.clock import SECOND
from tests.support.lab.clocks import restart_with_clock, set_clock, start_with_clock
from tests.support.lab.cluster import LONG_HEARTBEAT, Cluster, ignoring_errors, new_hosts
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]
MINUTE = 60 * SECOND
_CREATE = ("service", "create", "--detach", "--no-resolve-image", "--name")


@pytest.fixture
def clocks() -> Iterator[Cluster]:
    with new_hosts(managers=3, workers=0) as hosts:
        start_with_clock(hosts, "m1", 0)
        hosts.init("m1", *LONG_HEARTBEAT)
        yield hosts


def _seconds(shown: str) -> float:
    return datetime.fromisoformat(shown).timestamp()


def _create_job(cluster: Cluster, manager: str, name: str, due: int) -> None:
    schedule = time.strftime("%S %M %H * * *", time.gmtime(due))
    cluster.pyswarm(manager, *_CREATE, name, "--cron", schedule, "busybox", "true")


def _clock_findings(cluster: Cluster, manager: str) -> str:
    lines = cluster.pyswarm(manager, "status", check=False).splitlines()
    return "\n".join(line for line in lines if "clock" in line)


def _created_now(cluster: Cluster, manager: str, name: str, offset: int = 0) -> bool:
    """Create a service, and return whether it shows the time of its creation on a clock with this offset."""
    cluster.pyswarm(manager, "service", "rm", name, check=False)
    before = time.time()
    cluster.pyswarm(manager, *_CREATE, name, "busybox", "sleep", "1d")
    shown = json.loads(cluster.pyswarm(manager, "service", "inspect", name))[0]["CreatedAt"]
    return before - 1 <= _seconds(shown) - offset / SECOND <= time.time() + 1


def test_times_follow_the_corrected_clocks_of_a_growing_cluster(clocks: Cluster) -> None:
    correct_the_clock_of_the_boot(clocks)
    let_a_corrected_follower_take_over(clocks)
    let_a_manager_with_a_fast_clock_lead(clocks)


def correct_the_clock_of_the_boot(clocks: Cluster) -> None:
    restart_with_clock(clocks, "m1", -40 * MINUTE)
    wait_for("times follow the slow clock", ignoring_errors(lambda: _created_now(clocks, "m1", "early", -40 * MINUTE)))
    set_clock(clocks, "m1", 0)
    wait_for("times follow the corrected clock", lambda: _created_now(clocks, "m1", "fresh"))
    due = int(time.time()) + 30
    _create_job(clocks, "m1", "nightly", due)

    (task,) = clocks.wait_running("fresh", 1)
    assert _seconds(task["Status"]["Timestamp"]) > due - 600
    (run,) = wait_for("the job has run", lambda: clocks.tasks("nightly"))
    assert _seconds(run["ScheduledAt"]) == due
    assert due - 1 <= _seconds(run["CreatedAt"]) <= time.time() + 1
    assert _clock_findings(clocks, "m1") == ""


def let_a_corrected_follower_take_over(clocks: Cluster) -> None:
    for name in ("m2", "m3"):
        start_with_clock(clocks, name, 15 * MINUTE)
    clocks.join("m2", "manager")
    wait_for("it is a finding", lambda: "is 15 minutes ahead of the leader's" in _clock_findings(clocks, "m1"))
    clocks.join("m3", "manager")
    clocks.wait_ready(3)
    for name in ("m2", "m3"):
        set_clock(clocks, name, 0)
    wait_for("the findings end", lambda: not _clock_findings(clocks, "m1"))
    _create_job(clocks, "m1", "later", int(time.time()) + 14 * 60)

    restart_with_clock(clocks, "m1", 0)
    assert clocks.leader() != "m1"
    wait_for("a service is created", ignoring_errors(lambda: _created_now(clocks, "m2", "after")))
    clocks.wait_running("after", 1, "m2")
    assert clocks.tasks("later", "m2") == []


def let_a_manager_with_a_fast_clock_lead(clocks: Cluster) -> None:
    leader = clocks.leader()
    others = [host.name for host in clocks.hosts if host.name != leader]
    clocks.pyswarm(leader, *_CREATE, "delayed", "--restart-delay", "20m", "busybox", "false")
    wait_for("the restart waits", lambda: len(clocks.tasks("delayed", leader)) == 2)
    for name in others:
        set_clock(clocks, name, 30 * MINUTE)
    # Only a node that has the leader's steady clock is compared, so both followers have it after this.
    wait_for("it is a finding", lambda: "30 minutes behind the clocks of 2 nodes" in _clock_findings(clocks, leader))

    restart_with_clock(clocks, leader, 0)
    wait_for("times follow", ignoring_errors(lambda: _created_now(clocks, others[0], "ahead", 30 * MINUTE)))
    clocks.wait_running("ahead", 1, others[0])
    assert sorted(task["DesiredState"] for task in clocks.tasks("delayed", others[0])) == ["ready", "shutdown"]
