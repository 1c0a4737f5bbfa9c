"""Certificates under wrong clocks, and after a long time without power.

A daemon's clock steps together with that of its TLS libraries, as on a real server.
"""

import subprocess
import time

import pytest

from core.clock import SECOND
from identity.root import issued_at
from pyswarm.daemon.node.state import DEFAULT_STATE_DIR, NODE_FILE
from tests.support.lab.clocks import CLOCK_FILE, set_clock, start_with_clock
from tests.support.lab.cluster import LONG_HEARTBEAT, Cluster, ignoring_errors, new_hosts
from tests.support.lab.volumes import volumes
from tests.support.saved_credentials import load_credentials
from tests.support.servers.versions import PROJECT
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.programs("gcc"), pytest.mark.timeout(900)]
DAY = 24 * 3600 * SECOND


@pytest.fixture(scope="module")
def preload(tmp_path_factory: pytest.TempPathFactory) -> str:
    """Return the variable that gives a daemon's TLS the daemon's clock."""
    source = PROJECT / "tests/support/processes/shifted_time.c"
    library = tmp_path_factory.mktemp("clock") / "shifted_time.so"
    subprocess.run(["gcc", "-shared", "-fPIC", f'-DCLOCK_FILE="{CLOCK_FILE}"', "-o", library, source], check=True)
    return f"LD_PRELOAD={library}"


def power_off_for(cluster: Cluster, days: int, preload: str) -> None:
    node_file = f"{DEFAULT_STATE_DIR}/{NODE_FILE}"
    for host in cluster.hosts:
        host.run("mv", node_file, f"{node_file}.hidden")  # or the boot would start a daemon with the machine's clock
        host.poweroff()
    for host in cluster.hosts:
        host.boot()
        host.wait_for_engine()
        host.run("mv", f"{node_file}.hidden", node_file)
        start_with_clock(cluster, host.name, days * DAY, preload)


def wait_for_early_certificate(cluster: Cluster, name: str) -> None:
    def signed_at() -> int:
        credentials = load_credentials(cluster.host(name).path("/var/lib/pyswarm/certificates"))
        assert credentials is not None
        return issued_at(credentials.bundle.certificate)

    wait_for(f"{name} has renewed by the wrong clock", lambda: signed_at() > time.time_ns() + DAY, timeout=180)


def wait_for_sessions(cluster: Cluster, *names: str) -> None:
    """Wait for the nodes' own view, because a leader shows a node as ready until its heartbeats are overdue."""

    def is_connected(name: str) -> bool:
        is_active = cluster.api(name).get("/info")["Swarm"]["LocalNodeState"] == "active"
        return is_active and "has not reached a leader" not in cluster.pyswarm(name, "info")

    for name in names:
        wait_for(f"{name} has a session", ignoring_errors(lambda name=name: is_connected(name)), timeout=180)


def test_cluster_is_ready_after_the_only_managers_clock_was_ahead(preload: str) -> None:
    with new_hosts(managers=1, workers=1) as cluster:
        for name in ("m1", "w1"):
            start_with_clock(cluster, name, 0, preload)
        cluster.form(*LONG_HEARTBEAT)
        cluster.serve("web", 2, 8080)
        set_clock(cluster, "m1", 80 * DAY)
        wait_for_early_certificate(cluster, "m1")
        set_clock(cluster, "m1", 0)

        for name in ("m1", "w1"):
            cluster.stop_daemon(name)
            start_with_clock(cluster, name, 0, preload)
        wait_for_sessions(cluster, "m1", "w1")
        cluster.wait_ready(2)
        cluster.check_runs_tasks("w1")


def test_cluster_that_was_formed_with_clocks_ten_years_off_works_once_they_are_right(preload: str) -> None:
    with new_hosts(managers=1, workers=1) as cluster:
        start_with_clock(cluster, "m1", 3650 * DAY, preload)
        start_with_clock(cluster, "w1", -3650 * DAY, preload)
        cluster.form(*LONG_HEARTBEAT)
        for name in ("m1", "w1"):
            cluster.stop_daemon(name)
            start_with_clock(cluster, name, 0, preload)
        wait_for_sessions(cluster, "m1", "w1")
        cluster.check_runs_tasks("w1")


@pytest.mark.parametrize(("managers", "is_locked"), [(1, False), (3, True)], ids=["one manager", "three with autolock"])
def test_cluster_returns_after_a_year_without_power(preload: str, managers: int, is_locked: bool) -> None:
    with new_hosts(managers, workers=1) as cluster:
        names = [host.name for host in cluster.hosts]
        cluster.form(*LONG_HEARTBEAT, f"--autolock={str(is_locked).lower()}")
        unlock_key = cluster.pyswarm("m1", "unlock-key", "-q").encode() if is_locked else b""
        cluster.pyswarm("m1", "node", "update", "--label-add", "disk=ssd", "w1")
        write = "test -e /data/row || echo $RANDOM$RANDOM >/data/row; exec sleep 1d"
        placed = ("--constraint", "node.labels.disk==ssd", "--mount", "source=data,target=/data")
        cluster.pyswarm(
            "m1", "service", "create", "--name=db", "--no-resolve-image", *placed, "busybox", "sh", "-c", write
        )

        def state() -> object:
            nodes = {name: (node["ID"], node["Spec"]) for name, node in cluster.nodes().items()}
            return nodes, volumes(cluster)["data"]["ID"], cluster.pyswarm("m1", "exec", "db", "cat", "/data/row")

        before = state()
        (task,) = cluster.running("db")
        power_off_for(cluster, 365, preload)

        for name in names[:-1] if is_locked else ():
            cluster.pyswarm(name, "unlock", input=unlock_key)
        wait_for_sessions(cluster, *names[:-1])
        cluster.wait_for_error("w1", "`pyswarm join-token worker`")
        wait_for(
            "status names the command",
            lambda: "pyswarm join-token worker" in cluster.pyswarm("m1", "status", check=False),
            timeout=180,
        )
        printed = cluster.pyswarm("m1", "join-token", "worker")
        command = next(line.split() for line in printed.splitlines() if "--token" in line)
        cluster.pyswarm("w1", *command[1:])

        cluster.wait_ready(len(names))
        wait_for("a new task runs", lambda: any(new["ID"] != task["ID"] for new in cluster.running("db")))
        assert state() == before
