"""Measures `service logs` of a long log. `python -m benchmarks.logs` prints JSON.

The container runs on the simulated host w1, a worker. `docker logs` reads its log from w1's own Docker Engine, and
`pyswarm service logs` on the managers m1 (the leader) and m2. The three cases take turns. The benchmark needs root.
"""

import argparse
import json
import time
from contextlib import ExitStack
from functools import partial

from benchmarks.report import in_turns, publish, report_progress
from benchmarks.sides import CONFIG
from benchmarks.target import Pyswarm
from pyswarm.tools.dev import Host, Lab

LINE = "GET /index.html HTTP/1.1 200 a line of an ordinary length"


def measure(host: Host, command: str, lines: int) -> float:
    """Return the seconds in which `command` prints the whole log."""
    begin = time.monotonic()
    printed = int(host.run("sh", "-c", f"{command} | wc -l").stdout)
    if printed != lines:
        raise RuntimeError(f"`{command}` printed {printed} lines, not {lines}")
    return time.monotonic() - begin


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--lines", type=int, default=500_000)
    options = parser.parse_args()
    lab = Lab(CONFIG)
    with ExitStack() as stack:
        lab.down()
        stack.callback(lab.down)
        lab.up(managers=2, workers=1, report=report_progress)
        Pyswarm(lab)
        leader, follower, worker = (lab.host(name) for name in ("m1", "m2", "w1"))
        job = ("--name", "web", "--mode", "replicated-job", "--constraint", "node.hostname==w1", "busybox")
        leader.run("pyswarm", "service", "create", *job, "sh", "-c", f"yes '{LINE}' | head -n {options.lines}")
        container = worker.run("docker", "ps", "-aq").stdout.decode().strip()
        ways = {
            "own engine": (worker, f"docker -H unix:///var/run/docker.sock logs {container}"),
            "leader": (leader, "pyswarm service logs web"),
            "other manager": (follower, "pyswarm service logs web"),
        }
        measures = {name: partial(measure, host, command, options.lines) for name, (host, command) in ways.items()}
        results = in_turns(measures, options.rounds, "s")
    report_progress(json.dumps(results))
    publish("logs", results)


if __name__ == "__main__":
    main()
