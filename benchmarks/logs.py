"""Measures `service logs` of a long log. `python -m benchmarks.logs` prints JSON.

The container runs on the simulated host w1, a worker. `docker logs` reads its log from w1's own Docker Engine, and
`pyswarm service logs` on the managers m1 (the leader) and m2. The three cases take turns. The benchmark needs root.

`cpu` is the CPU time of the command, and of the daemons and engines of all hosts.
"""

import argparse
import json
import resource
import time
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.report import figures_in_turns, publish, report_progress
from benchmarks.target import Pyswarm, Target, all_pids, cpu_seconds
from pyswarm.tools.dev import Host
from tests.support.lab.cluster import new_hosts
from tests.support.servers.versions import PROJECT

LINE = "GET /index.html HTTP/1.1 200 a line of an ordinary length"


def measure(target: Target, host: Host, command: str, lines: int) -> dict[str, float]:
    """Return the seconds and the CPU time in which `command` prints the whole log."""
    daemons = {pid for each in target.hosts for pid in all_pids(each)}

    def cpu() -> float:
        commands = resource.getrusage(resource.RUSAGE_CHILDREN)
        return cpu_seconds(daemons) + commands.ru_utime + commands.ru_stime

    cpu_before, begin = cpu(), time.monotonic()
    printed = int(host.run("sh", "-c", f"{command} | wc -l").stdout)
    if printed != lines:
        raise RuntimeError(f"`{command}` printed {printed} lines, not {lines}")
    return {"duration": time.monotonic() - begin, "cpu": cpu() - cpu_before}


def compare(target: Target, source: Path, lines: int, rounds: int) -> dict[str, Any]:
    """Measure a cluster of m1, m2 and w1, with the command in the folder `source`."""
    leader, follower, worker = (target.lab.host(name) for name in ("m1", "m2", "w1"))
    job = ("--name=web", "--mode=replicated-job", "--constraint=node.hostname==w1", "--no-resolve-image", "busybox")
    leader.run("pyswarm", "service", "create", *job, "sh", "-c", f"yes '{LINE}' | head -n {lines}")
    container = worker.run("docker", "ps", "-aq").stdout.decode().strip()
    service_logs = f"PYTHONPATH={source} pyswarm service logs web"
    ways = {
        "own engine": (worker, f"docker -H unix:///var/run/docker.sock logs {container}"),
        "leader": (leader, service_logs),
        "other manager": (follower, service_logs),
    }
    measures = {name: partial(measure, target, host, command, lines) for name, (host, command) in ways.items()}
    return figures_in_turns(measures, rounds, "s")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--lines", type=int, default=500_000)
    options = parser.parse_args()
    with new_hosts(managers=2, workers=1) as cluster:
        results = compare(Pyswarm(cluster.lab), PROJECT, options.lines, options.rounds)
    report_progress(json.dumps(results))
    publish("logs", results)


if __name__ == "__main__":
    main()
