"""Measures how long a backup pauses a container. `python -m benchmarks.pauses` prints JSON.

The pause is the time between the engine's events `pause` and `unpause`. Two ways take turns:

  current    `pyswarm volume backup`
  floor      the engine's calls to pause and to unpause, with nothing between them

The small volume has one file, to which a task appends. In PostgreSQL, pgbench updates random rows. Both run on ext4,
and on XFS, which has reflinks. The benchmark needs root, and Debian's packages postgresql, restic and xfsprogs.
"""

import argparse
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import partial
from typing import Any

from benchmarks.report import in_turns, publish, report_progress
from benchmarks.volumes import fill, load
from pyswarm.tools.dev import Lab
from pyswarm.tools.dev.init import ENGINE_SOCKET
from tests.support.data.file_trees import mounted
from tests.support.lab.cluster import CONFIG, HOST_NETWORK, LONG_HEARTBEAT, SWARM_POLICY, Cluster
from tests.support.lab.databases import create_postgres, load_postgres
from tests.support.servers.engine_api import EngineApi
from tests.support.servers.repositories import CREDENTIALS
from tests.support.waiting import wait_for

HOST = "w1"
PORT = 5432
DISK_MEGABYTES = 30_000
APPEND = "while :; do echo row >> /data/rows; usleep 20000; done"

Results = dict[str, Any]


@contextmanager
def cluster_on(filesystem: str) -> Iterator[Cluster]:
    lab = Lab(CONFIG)
    with tempfile.TemporaryDirectory() as folder, mounted(CONFIG.root, filesystem, DISK_MEGABYTES):
        try:
            lab.up(managers=1, workers=1)
            cluster = Cluster(lab)
            cluster.form(*SWARM_POLICY, *LONG_HEARTBEAT)
            cluster.pyswarm("m1", "secret", "create", "keys", "-", input=CREDENTIALS)
            cluster.pyswarm("m1", "volume", "target", "create", "folder", f"{folder}/backups", "--secret", "keys")
            yield cluster
        finally:
            lab.down()


def pause_of(cluster: Cluster, host: str, action: Callable[[], object]) -> float:
    """Return the milliseconds for which the action has paused the host's container."""
    since = time.time()
    action()
    period = (f"--since={since}", f"--until={time.time()}")
    filters = ("--filter=event=pause", "--filter=event=unpause")
    events = cluster.host(host).run("docker", "events", *period, *filters, "--format={{.TimeNano}}")
    paused, resumed = map(int, events.stdout.split())
    return (resumed - paused) / 1e6


def compare(cluster: Cluster, name: str, loaded: Callable[[], AbstractContextManager[object]], rounds: int) -> Results:
    """Measure the service and the volume with this name, under the load of `loaded`. Then remove the service."""
    engine = EngineApi(cluster.host(HOST).path(ENGINE_SOCKET))
    (container,) = cluster.containers(HOST)

    def pause_and_unpause() -> None:
        engine.request("POST", f"/containers/{container}/pause")
        engine.request("POST", f"/containers/{container}/unpause")

    def back_up() -> None:
        cluster.pyswarm("m1", "volume", "backup", name)

    def measure(action: Callable[[], None]) -> float:
        with loaded():
            pause = pause_of(cluster, HOST, action)
        report_progress(f"{name}: {pause:.0f} ms")
        return pause

    cluster.pyswarm("m1", "volume", "update", name, "--backup", "folder cron=0 0 29 2 *")
    back_up()  # creates the repository and the mirror
    ways = {"current": partial(measure, back_up), "floor": partial(measure, pause_and_unpause)}
    results = in_turns(ways, rounds, "ms")
    cluster.pyswarm("m1", "service", "rm", name)
    wait_for("the task has ended", lambda: not cluster.containers(HOST))
    return results


def small(cluster: Cluster, options: argparse.Namespace) -> Results:
    flags = ("--name=small", "--mount=source=small,target=/data", f"--constraint=node.hostname=={HOST}")
    quick = ("--no-resolve-image", "--stop-signal=KILL", "--detach", *HOST_NETWORK)
    cluster.pyswarm("m1", "service", "create", *flags, *quick, "busybox", "sh", "-c", APPEND)
    cluster.wait_running("small", 1)
    return compare(cluster, "small", nullcontext, options.rounds)


def postgres(cluster: Cluster, options: argparse.Namespace) -> Results:
    load_postgres(cluster)
    database = create_postgres(cluster, "postgres", PORT, "postgres", f"--constraint=node.hostname=={HOST}")
    fill(cluster, database, options.megabytes, PORT)
    return compare(cluster, "postgres", lambda: load(cluster, options.rate, PORT), options.rounds)


def main() -> None:
    cases = {"small": small, "postgres": postgres}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--megabytes", type=int, default=2000, help="size of the tables (default: %(default)s)")
    parser.add_argument("--rate", type=int, default=200, help="transactions per second (default: %(default)s)")
    parser.add_argument("--only", action="append", choices=list(cases))
    parser.add_argument("--filesystem", action="append", choices=["ext4", "xfs"])
    options = parser.parse_args()
    results = {}
    for filesystem in options.filesystem or ("ext4", "xfs"):
        with cluster_on(filesystem) as cluster:
            for name in options.only or cases:
                results[f"{name} on {filesystem}"] = cases[name](cluster, options)
    publish("pauses", results)


if __name__ == "__main__":
    main()
