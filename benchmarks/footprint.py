"""Measures one idle server with 25 containers. `python -m benchmarks.footprint` prints JSON. It needs root.

  current   this version with the Docker Engine
  native    this version with the native executor
  released  version 0.7.0 with the Docker Engine
  swarm     Docker Swarm

pyswarm also has ten routes and the gateway, which Docker Swarm lacks. The containers themselves do not count, except
for the router. `own` figures are those of pyswarm's processes, and `all` adds the engine or the monitors.
"""

import argparse
import time
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import psutil

from benchmarks.report import publish, report_progress
from benchmarks.target import DockerSwarm, Target, all_pids, cpu_seconds, megabytes
from benchmarks.versions import FromSource
from core.model.routes import Route
from core.settings.routes import ROUTER_NAME, route_labels
from tests.support.lab.cluster import SERVE, new_hosts
from tests.support.servers.versions import PROJECT, unpack_last_release

SERVICES, ROUTES = 25, 10
SECONDS = 60.0
"""The time of the measurement, and of the rest before it."""
_GATEWAY = "pyswarm.gateway"
_OWN_COMMANDS = ("pyswarm daemon", "ingress.relay", _GATEWAY)


def fill(target: Target) -> None:
    api = target.api(target.leader())
    task = {"ContainerSpec": {"Image": "busybox:latest", "Args": ["sh", "-c", SERVE]}}
    for number in range(SERVICES):
        routes = [Route(f"site{number}.test", port=80, tls="off")] if number < ROUTES else []
        api.post("/services/create", {"Name": f"site{number}", "Labels": route_labels(routes), "TaskTemplate": task})
    for number in range(SERVICES):
        target.wait(lambda name=f"site{number}": target.running(api, name), pause=1)


def at_rest(target: Target) -> dict[str, float]:
    time.sleep(SECONDS)
    (host,) = target.hosts
    own = {pid for pid, command in host.processes().items() if any(part in command for part in _OWN_COMMANDS)}
    for process in psutil.Process(host.pid).children(recursive=True):
        with suppress(psutil.NoSuchProcess):
            if process.name() == "haproxy":
                own.add(process.pid)
    groups = {"own": own, "all": own | all_pids(host)}
    before = {name: cpu_seconds(pids) for name, pids in groups.items()}
    time.sleep(SECONDS)
    figures = {}
    for name, pids in groups.items():
        figures[f"{name}_cpu_percent"] = 100 * (cpu_seconds(pids) - before[name]) / SECONDS
        figures[f"{name}_mb"] = megabytes(pids)
    gateway = {pid for pid, command in host.processes().items() if _GATEWAY in command}
    figures["without_gateway_mb"] = megabytes(groups["all"] - gateway)
    report_progress(f"{target.name}, with {len(own)} processes of pyswarm: {figures}")
    return figures


def measure(source: Path | None, is_native: bool) -> dict[str, float]:
    """Measure the code in the folder `source`, or Docker Swarm."""
    with new_hosts(managers=1, workers=0, native=["m1"] if is_native else []) as cluster:
        target = DockerSwarm(cluster.lab) if source is None else FromSource(cluster, source)
        fill(target)
        if source is not None:
            cluster.pyswarm("m1", "gateway", "enable", "ops.test", "--no-terminal")
            target.wait(lambda: cluster.running(ROUTER_NAME), pause=1)
        return at_rest(target)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", action="append", choices=("current", "native", "released", "swarm"))
    options = parser.parse_args()
    with TemporaryDirectory() as folder:
        sources = {"current": PROJECT, "native": PROJECT, "released": unpack_last_release(Path(folder)), "swarm": None}
        results = {name: measure(sources[name], is_native=name == "native") for name in options.only or sources}
    publish("footprint", results)


if __name__ == "__main__":
    main()
