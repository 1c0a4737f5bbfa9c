"""Measures how long a backup pauses a container. `python -m benchmarks.pauses` prints JSON.

The pause is the time between the engine's events `pause` and `unpause`. Three ways take turns:

  released   `pyswarm volume backup` on a node with version 0.4.0
  current    the same on a node with this version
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
from pathlib import Path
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
from tests.support.servers.versions import RELEASE_0_4, unpack
from tests.support.waiting import wait_for

CURRENT, RELEASED = "w1", "w2"
PORTS = {CURRENT: 5432, RELEASED: 5433}
AIM = 0.25
"""The limit of a small volume's pause on ext4, as a share of the released version's."""
DISK_MEGABYTES = 30_000
APPEND = "while :; do echo row >> /data/rows; usleep 20000; done"

Load = Callable[[str], AbstractContextManager[object]]
"""Puts load on the service of a host."""


@contextmanager
def cluster_on(filesystem: str) -> Iterator[Cluster]:
    lab = Lab(CONFIG)
    with tempfile.TemporaryDirectory() as folder, mounted(CONFIG.root, filesystem, DISK_MEGABYTES):
        try:
            lab.up(managers=1, workers=2)
            cluster = Cluster(lab)
            cluster.start_daemon_from(unpack(RELEASE_0_4, Path(folder, "source")), RELEASED)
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


def compare(cluster: Cluster, case: str, loaded: Load, rounds: int) -> dict[str, Any]:
    """Measure the services and volumes with the names `CASE-HOST`. Then remove the services."""
    engine = EngineApi(cluster.host(CURRENT).path(ENGINE_SOCKET))
    (container,) = cluster.containers(CURRENT)

    def pause_and_unpause() -> None:
        engine.request("POST", f"/containers/{container}/pause")
        engine.request("POST", f"/containers/{container}/unpause")

    def back_up(host: str) -> None:
        cluster.pyswarm("m1", "volume", "backup", f"{case}-{host}")

    def measure(host: str, action: Callable[[], None]) -> float:
        with loaded(host):
            pause = pause_of(cluster, host, action)
        report_progress(f"{case} on {host}: {pause:.0f} ms")
        return pause

    for host in PORTS:
        cluster.pyswarm("m1", "volume", "update", f"{case}-{host}", "--backup", "folder cron=0 0 29 2 *")
        back_up(host)  # creates the repository and the mirror
    ways = {
        "released": partial(measure, RELEASED, partial(back_up, RELEASED)),
        "current": partial(measure, CURRENT, partial(back_up, CURRENT)),
        "floor": partial(measure, CURRENT, pause_and_unpause),
    }
    results = in_turns(ways, rounds, "ms")
    cluster.pyswarm("m1", "service", "rm", *(f"{case}-{host}" for host in PORTS))
    wait_for("the tasks have ended", lambda: not any(map(cluster.containers, PORTS)))
    return results


def small(cluster: Cluster, options: argparse.Namespace) -> dict[str, Any]:
    for host in PORTS:
        name = f"small-{host}"
        flags = (f"--name={name}", f"--mount=source={name},target=/data", f"--constraint=node.hostname=={host}")
        quick = ("--no-resolve-image", "--stop-signal=KILL", "--detach", *HOST_NETWORK)
        cluster.pyswarm("m1", "service", "create", *flags, *quick, "busybox", "sh", "-c", APPEND)
        cluster.wait_running(name, 1)
    return compare(cluster, "small", nullcontext, options.rounds)


def postgres(cluster: Cluster, options: argparse.Namespace) -> dict[str, Any]:
    load_postgres(cluster)
    for host, port in PORTS.items():
        name = f"postgres-{host}"
        database = create_postgres(cluster, name, port, name, f"--constraint=node.hostname=={host}")
        fill(cluster, database, options.megabytes, port)
    return compare(cluster, "postgres", lambda host: load(cluster, options.rate, PORTS[host]), options.rounds)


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
    if judged := results.get("small on ext4"):
        judged["verdict"] = f"{'kept' if judged['ratio: current'] <= AIM else 'MISSED'}: <= {AIM}"
    publish("pauses", results)


if __name__ == "__main__":
    main()
