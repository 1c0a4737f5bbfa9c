"""Measures `docker exec` of the program `true`. `python -m benchmarks.execs` prints JSON.

The container runs on the simulated host w1, a worker. `docker exec` is called on w1 with w1's own Docker
Engine, and on the managers m1 (the leader) and m2 with pyswarm's socket. The three cases take turns, so
that other programs slow down all of them equally. The benchmark needs root.
"""

import argparse
import json
import subprocess
import time
from contextlib import ExitStack
from functools import partial

from benchmarks.report import in_turns, publish, report_progress
from benchmarks.sides import CONFIG
from benchmarks.target import Pyswarm
from pyswarm.tools.dev import Host, Lab

SOCKET = "unix:///run/pyswarm/pyswarm.sock"
LOOP = "i=0; while [ $i -lt {count} ]; do docker exec {container} true || exit 1; i=$((i + 1)); done"


def measure(host: Host, socket: str, container: str, count: int) -> float:
    """Return the time of one `docker exec` in milliseconds. The loop runs inside the simulated host, so that `nsenter`
    runs only once, not for each `docker exec`."""
    command = host.command("env", f"DOCKER_HOST={socket}", "sh", "-c", LOOP.format(count=count, container=container))
    begin = time.monotonic()
    subprocess.run(command, check=True)
    return 1000 * (time.monotonic() - begin) / count


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--count", type=int, default=10, help="executions in a round (default: %(default)s)")
    options = parser.parse_args()
    lab = Lab(CONFIG)
    with ExitStack() as stack:
        lab.down()
        stack.callback(lab.down)
        lab.up(managers=2, workers=1, report=report_progress)
        Pyswarm(lab)
        leader, follower, worker = (lab.host(name) for name in ("m1", "m2", "w1"))
        place = ("--constraint", "node.hostname==w1")
        leader.run("pyswarm", "service", "create", "--name", "web", *place, "busybox", "sleep", "100000")
        container = worker.run("docker", "ps", "-q", "--no-trunc").stdout.decode().strip()
        ways = {
            "own engine": (worker, "unix:///var/run/docker.sock"),
            "leader": (leader, SOCKET),
            "other manager": (follower, SOCKET),
        }
        measures = {
            name: partial(measure, host, socket, container, options.count) for name, (host, socket) in ways.items()
        }
        results = in_turns(measures, options.rounds, "ms")
    report_progress(json.dumps(results))
    publish("execs", results)


if __name__ == "__main__":
    main()
