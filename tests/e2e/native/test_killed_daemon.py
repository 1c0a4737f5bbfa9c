"""The daemon of a native node is killed, restarted, or leaves its cluster."""

import os
import signal
import sys
from collections.abc import Iterator
from itertools import count
from pathlib import Path

import pytest

from pyswarm.common.socket_path import DEFAULT_SOCKET
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import Cluster, fetch, ignoring_errors, new_hosts
from tests.support.lab.native_hosts import CONTAINERS, create, ended, leftovers, monitors, outcome
from tests.support.processes import dying_daemon
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]
ON_WORKER = ("--constraint=node.role==worker", "--restart-condition=none")
SHARED = "--mount=type=bind,source=/srv/host,target=/shared"
_START = """
import subprocess, sys
with open("/var/log/pyswarm.log", "ab") as log:
    subprocess.Popen([sys.executable, *sys.argv[1:]], cwd="/", stdout=log, stderr=log, start_new_session=True)
"""


@pytest.fixture(scope="module")
def two() -> Iterator[Cluster]:
    with new_hosts(1, 1, native=("m1", "w1")) as cluster:
        cluster.form("--dispatcher-heartbeat", "1m")  # no restart of the daemon must count as a failure of its node
        yield cluster


def remove(cluster: Cluster, service: str) -> None:
    cluster.pyswarm("m1", "service", "rm", service)
    wait_for("the containers are removed", lambda: not any(cluster.host("w1").path(CONTAINERS).iterdir()))
    assert leftovers(cluster.host("w1")) == []


def has_failed(cluster: Cluster, service: str) -> bool:
    return any(task["Status"]["State"] == "failed" for task in cluster.tasks(service))


@pytest.mark.nightly
def test_task_runs_once_and_leaves_nothing_whichever_step_the_kill_precedes(two: Cluster) -> None:
    host, steps = two.host("w1"), []
    last_step = host.path(dying_daemon.LAST_STEP)

    def after_restarts(condition: object) -> object:
        if last_step.exists():
            steps.append(last_step.read_text())
            last_step.unlink()
            wait_for("the daemon has died", ignoring_errors(lambda: not two.api("w1").is_up()))
            two.start_daemons("w1")
        return condition

    for number in count(1):
        name, program = f"job{number}", (str(dying_daemon.__file__), str(number))
        two.stop_daemon("w1")
        host.run(sys.executable, "-c", _START, *program, "daemon", "--socket", DEFAULT_SOCKET)
        wait_for("the daemon answers", two.api("w1").is_up)
        script = f"echo ran >> /shared/{name}; echo output; exit 7"
        create(two, name, script, *ON_WORKER, SHARED, "--publish=mode=host,target=80,published=8080")
        try:
            wait_for("the task has failed", lambda name=name: after_restarts(has_failed(two, name)))
        except AssertionError as error:
            error.add_note(f"{steps}\n{two.tasks(name)}\n{host.path('/var/log/pyswarm.log').read_text()[-3000:]}")
            raise
        assert [outcome(task) for task in two.tasks(name)] == [("failed", 7, "task: non-zero exit (7)")], steps[-1:]
        assert host.path(f"/srv/host/{name}").read_text() == "ran\n", steps[-1:]
        assert two.pyswarm("m1", "service", "logs", "--raw", name) == "output\n", steps[-1:]
        assert leftovers(host) == [], steps[-1:]
        two.pyswarm("m1", "service", "rm", name)
        wait_for("the container is removed", lambda: after_restarts(not any(host.path(CONTAINERS).iterdir())))
        if len(steps) < number:
            break
    two.stop_daemon("w1")
    two.start_daemons("w1")
    for part in ("conmon", "'start'", "state.new", "/sys/fs/cgroup", "'rm'"):
        assert any(part in step for step in steps), part


@pytest.mark.nightly
def test_output_and_exit_code_from_the_time_without_a_daemon_are_kept(two: Cluster) -> None:
    host = two.host("w1")
    create(two, "late", "echo one; until [ -e /shared/go ]; do sleep 0.1; done; echo two; exit 3", *ON_WORKER, SHARED)
    two.wait_running("late", 1)
    os.kill(two.daemon("w1"), signal.SIGKILL)
    host.path("/srv/host/go").touch()
    wait_for("the container has ended", lambda: not monitors(host))
    two.start_daemons("w1")
    assert outcome(ended(two, "late")[0]) == ("failed", 3, "task: non-zero exit (3)")
    assert two.pyswarm("m1", "service", "logs", "--raw", "late") == "one\ntwo\n"
    remove(two, "late")


def test_container_serves_through_a_restart_and_its_health_is_checked_again(two: Cluster) -> None:
    host = two.host("w1")
    health = ("--health-cmd=! test -e /shared/ill", "--health-interval=200ms", "--health-start-period=1h")
    script = "echo served > /tmp/index.html; exec httpd -f -h /tmp"
    create(two, "web", script, *ON_WORKER, SHARED, *health, "--init", "--publish=mode=host,target=80,published=8080")
    two.wait_running("web", 1)
    before = monitors(host)
    two.stop_daemon("w1")
    assert fetch(host.address, 8080) == "served"
    two.start_daemons("w1")
    assert (fetch(host.address, 8080), monitors(host)) == ("served", before)
    host.path("/srv/host/ill").touch()  # the start period has ended with the first success, before the restart
    assert "unhealthy container" in outcome(ended(two, "web")[0])[2]
    remove(two, "web")


@pytest.mark.nightly
@spoils_fixtures
def test_leave_removes_the_containers_and_keeps_the_volumes(two: Cluster) -> None:
    host = two.host("w1")
    flags = ("--mount=source=kept,target=/data", "--stop-grace-period=0s")
    create(two, "writer", "echo data > /data/file; exec sleep 1000", *ON_WORKER, *flags)
    two.wait_running("writer", 1)
    two.pyswarm("w1", "leave")
    assert (leftovers(host), list(host.path(CONTAINERS).glob("*"))) == ([], [])
    assert host.run("ip", "link", "show", "type", "bridge").stdout == b""
    assert not list(Path("/sys/fs/cgroup").glob(f"*{host.cgroup.engine_parent}"))
    assert (host.path(CONTAINERS).parent / "volumes/kept/_data/file").read_text() == "data\n"
