"""A native node loses its power, or the monitor of a container."""

import os
import signal
from collections.abc import Iterator

import pytest

from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.native_hosts import CONTAINERS, create, ended, leftovers, monitors, outcome
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]
COUNTING = "echo start >> /data/starts; wc -l < /data/starts; exec sleep 1000"


@pytest.fixture(scope="module")
def one() -> Iterator[Cluster]:
    with new_hosts(1, 0, native=("m1",)) as cluster:
        cluster.form()
        yield cluster


def start_counting(cluster: Cluster, name: str) -> None:
    create(
        cluster, name, COUNTING, f"--mount=source={name},target=/data", "--restart-delay=0s", "--stop-grace-period=0s"
    )
    expect_start(cluster, name, 1)


def expect_start(cluster: Cluster, name: str, number: int) -> None:
    """Wait for a running task that finds the starts of the earlier ones in its volume."""
    (task,) = cluster.wait_running(name, 1)
    assert wait_for("output", lambda: cluster.pyswarm("m1", "service", "logs", "--raw", task["ID"])) == f"{number}\n"


def remove(cluster: Cluster, name: str) -> None:
    cluster.pyswarm("m1", "service", "rm", name)
    wait_for("the containers are removed", lambda: not any(cluster.host("m1").path(CONTAINERS).iterdir()))
    assert leftovers(cluster.host("m1")) == []


@pytest.mark.parametrize("has_daemon", [True, False])
def test_task_with_a_killed_monitor_fails_and_is_replaced(one: Cluster, has_daemon: bool) -> None:
    name = f"watched-{has_daemon}".lower()
    start_counting(one, name)
    if not has_daemon:
        one.stop_daemon("m1")
    (monitor,) = monitors(one.host("m1"))
    os.kill(monitor, signal.SIGKILL)
    one.start_daemons("m1")
    one.wait_ready(1)
    error = "task: non-zero exit (137): its monitor process (conmon) was killed"
    assert outcome(ended(one, name)[0]) == ("failed", 137, error)
    expect_start(one, name, 2)
    assert one.host("m1").run("pgrep", "-cx", "sleep").stdout == b"1\n"
    remove(one, name)


@pytest.mark.parametrize("lost", ["", "state.json", "*.json"])
def test_task_fails_with_the_reason_after_a_power_loss(one: Cluster, lost: str) -> None:
    """`lost` are the files that had not reached the disk."""
    host, name = one.host("m1"), f"counter{len(lost)}"
    start_counting(one, name)
    for path in host.path(CONTAINERS).glob(f"*/{lost}") if lost else ():
        path.write_bytes(b"")
    host.poweroff()
    host.cgroup.remove()  # unlike those of a real host, they outlive the power
    host.poweron()
    one.wait_ready(1)
    error = "task: non-zero exit (255): its host lost power or was restarted"
    assert outcome(ended(one, name)[0]) == ("failed", 255, error)
    expect_start(one, name, 2)
    remove(one, name)
