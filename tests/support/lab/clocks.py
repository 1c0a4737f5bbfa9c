"""Daemons on the lab's hosts whose clocks a test can step. By default, their TLS and engines keep the real time."""

import sys

from tests.support.lab.cluster import Cluster, ignoring_errors
from tests.support.processes import jumping_daemon
from tests.support.waiting import wait_for

CLOCK_FILE = "/run/clock"
_START = """
import subprocess, sys
with open("/var/log/pyswarm.log", "ab") as log:
    subprocess.Popen([sys.executable, *sys.argv[1:], "daemon", "--socket", "/run/pyswarm/pyswarm.sock"],
                     cwd="/", stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
"""


def restart_with_clock(cluster: Cluster, name: str, offset: int) -> None:
    cluster.stop_daemon(name)
    start_with_clock(cluster, name, offset)


def start_with_clock(cluster: Cluster, name: str, offset: int, *variables: str) -> None:
    """Start the host's daemon with a clock that is `offset` nanoseconds ahead, and with `variables` (NAME=VALUE)."""
    set_clock(cluster, name, offset)
    cluster.host(name).run("env", *variables, sys.executable, "-c", _START, str(jumping_daemon.__file__), CLOCK_FILE)
    wait_for("the daemon answers", ignoring_errors(lambda: cluster.api(name).get("/info")))


def set_clock(cluster: Cluster, name: str, offset: int) -> None:
    clock = cluster.host(name).path(CLOCK_FILE)
    new = clock.with_name("clock.new")
    new.write_text(str(offset))
    new.replace(clock)
