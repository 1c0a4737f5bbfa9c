"""Measures the memory of workers without tasks. `python -m benchmarks.idle_worker` prints JSON. It needs root.

`current` is this version, `released` version 0.7.0, and `swarm` Docker Swarm. `docker_mb` counts the daemons of a
worker with the Docker Engine, and `native_mb` those of a worker without an engine. Each mapped file counts once.
"""

import argparse
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.report import publish, report_progress
from benchmarks.target import DockerSwarm, all_pids, megabytes
from benchmarks.versions import FromSource
from tests.support.lab.cluster import new_hosts
from tests.support.servers.versions import PROJECT, unpack_last_release

_REST = 90.0
"""Seconds before the measurement. A daemon may load further modules a minute after its start."""


def measure(source: Path | None) -> dict[str, float]:
    """Measure the code in the folder `source`, or Docker Swarm."""
    workers = {"docker_mb": "w1"} if source is None else {"docker_mb": "w1", "native_mb": "w2"}
    with new_hosts(managers=1, workers=len(workers), native=[] if source is None else ["w2"]) as cluster:
        target = DockerSwarm(cluster.lab) if source is None else FromSource(cluster, source)
        time.sleep(_REST)
        figures = {figure: megabytes(all_pids(cluster.host(name))) for figure, name in workers.items()}
    report_progress(f"{target.name}: {figures}")
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", action="append", choices=("current", "released", "swarm"))
    options = parser.parse_args()
    with TemporaryDirectory() as folder:
        sources = {"current": PROJECT, "released": unpack_last_release(Path(folder)), "swarm": None}
        results = {name: measure(sources[name]) for name in options.only or sources}
    publish("idle_worker", results)


if __name__ == "__main__":
    main()
