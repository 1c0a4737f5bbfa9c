"""The memory that idle tasks cost on a native node."""

import psutil
import pytest

from tests.support.lab.cluster import new_hosts
from tests.support.lab.native_hosts import create, monitors
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]
TASKS = 50
MB = 10**6


def test_idle_tasks_need_small_monitors_and_no_threads_of_the_daemon() -> None:
    with new_hosts(1, 2, native=("m1", "w1")) as cluster:
        cluster.form()
        cluster.pyswarm("m1", "network", "create", "back")
        for name in ("w1", "w2"):
            flags = (f"--replicas={TASKS}", f"--constraint=node.hostname=={name}", "--network=back")
            create(cluster, name, "exec sleep 10000", *flags)
            wait_for("all tasks run", lambda name=name: len(cluster.running(name)) == TASKS, timeout=280)
        sizes = [psutil.Process(pid).memory_full_info().pss for pid in monitors(cluster.host("w1"))]
        native, docker = (psutil.Process(cluster.daemon(name)) for name in ("w1", "w2"))
        more = native.memory_full_info().pss - docker.memory_full_info().pss
        print(f"monitors: {sum(sizes) / MB:.1f} MB; the daemon: {more / MB:+.1f} MB")
        assert len(sizes) == TASKS
        assert sum(sizes) <= 25 * MB
        assert more <= 10 * MB
        assert native.num_threads() < TASKS
