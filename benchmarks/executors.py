"""Measures both executors and Docker Swarm. `python -m benchmarks.executors` prints JSON. It needs root.

Three clusters of five hosts take turns. The floor is crun alone, with the configuration of a native task: it has no
monitor, mount, network or cluster.
"""

import argparse
import json
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from ipaddress import IPv4Network
from pathlib import Path
from typing import Any

from benchmarks.report import in_turns, publish, report_progress
from benchmarks.rolling import STAY, start_service, update_seconds
from benchmarks.sides import CONFIG
from benchmarks.target import DockerSwarm, Pyswarm, Target, all_pids, megabytes
from pyswarm.tools.dev import Lab
from pyswarm.tools.dev.lab import host_names

MANAGERS, WORKERS = 3, 2
UPDATED, MANY = 20, 50
NETWORK = "back"
_IDLE_SECONDS = 2.0
"""The pause after a measurement, in which the nodes remove their containers."""


def start(target: Target, replicas: int, network: str = "") -> float:
    api = target.api(target.leader())
    begin = time.monotonic()
    service = start_service(target, api, "started", replicas, network)
    seconds = time.monotonic() - begin
    _remove(target, service, _IDLE_SECONDS if replicas > 1 else 0.5)
    return seconds


def add_network(target: Target) -> None:
    """Create the network, with a task on each node, so that later tasks do not wait for its set-up."""
    api = target.api(target.leader())
    api.post("/networks/create", {"Name": NETWORK, "Driver": "overlay"})
    start_service(target, api, "neighbours", len(target.hosts), NETWORK)


def update(target: Target) -> float:
    api = target.api(target.leader())
    service = start_service(target, api, "updated", UPDATED)
    seconds = update_seconds(target, api, service, UPDATED)
    _remove(target, service, _IDLE_SECONDS)
    return seconds


def memory(target: Target) -> dict[str, float]:
    """Return the MB of all daemons and monitors of a worker with 50 idle tasks."""
    api, host = target.api(target.leader()), target.lab.host("w1")
    service = target.create(api, "idle", MANY, Placement={"Constraints": [f"node.hostname=={host.name}"]})
    target.wait(lambda: target.running(api, service) == MANY, pause=0.5)
    time.sleep(10)
    found = {"with_tasks": megabytes(all_pids(host))}
    _remove(target, service, _IDLE_SECONDS)
    return found


def _remove(target: Target, service: str, pause: float) -> None:
    target.remove(target.api(target.leader()), service)
    time.sleep(pause)


class BareRuntime:
    """Runs copies of a native task's container with crun, on one host. All hosts share the same processors."""

    def __init__(self, target: Target) -> None:
        self._host = target.lab.host("w2")
        api = target.api(target.leader())
        service = target.create(api, "template", 1, Placement={"Constraints": [f"node.hostname=={self._host.name}"]})
        target.wait(lambda: target.running(api, service))
        folder = Path("/var/lib/pyswarm/native/containers", target.tasks(api, service)[0]["ID"])
        config = json.loads(self._host.path(f"{folder}/config.json").read_text())
        config["root"]["path"], config["process"]["args"] = f"{folder}/rootfs", STAY
        for namespace in config["linux"]["namespaces"]:
            namespace.pop("path", None)
        for number in range(MANY):
            config["linux"]["cgroupsPath"] = f"{self._host.cgroup.engine_parent}/bare{number}"
            self._host.path(f"/run/bare{number}").mkdir()
            self._host.path(f"/run/bare{number}/config.json").write_text(json.dumps(config))

    def start(self, count: int) -> float:
        seconds = self._each(count, 8, "run")
        self._each(count, 8, "delete")
        return seconds

    def update(self) -> float:
        self._each(UPDATED, 8, "run")
        seconds = self._each(UPDATED, 2, "delete", "run")
        self._each(UPDATED, 8, "delete")
        return seconds

    def _each(self, count: int, at_once: int, *steps: str) -> float:
        commands = {"run": "run --detach --bundle /run/bare$0", "delete": "delete --force"}
        work = " && ".join(f"crun --root /run/bare {commands[step]} bare$0 >/dev/null 2>&1" for step in steps)
        script = f"echo $EPOCHREALTIME; seq 0 {count - 1} | xargs -n1 -P{at_once} sh -c '{work}' && echo $EPOCHREALTIME"
        begin, end = map(float, subprocess.check_output(self._host.command("bash", "-c", script)).split())
        return end - begin


def _cluster(stack: ExitStack, number: int, kind: type[Target], is_native: bool = False) -> Target:
    subnet = IPv4Network(f"10.213.{240 + number}.0/24")
    lab = Lab(replace(CONFIG, name=f"{CONFIG.name}{number}", root=Path(f"{CONFIG.root}{number}"), subnet=subnet))
    lab.down()
    stack.callback(lab.down)
    lab.up(MANAGERS, WORKERS, report_progress, native=host_names(MANAGERS, WORKERS) if is_native else ())
    return kind(lab)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    rounds = parser.parse_args().rounds
    with ExitStack() as stack:
        targets = {
            "swarm": _cluster(stack, 0, DockerSwarm),
            "docker": _cluster(stack, 1, Pyswarm),
            "native": _cluster(stack, 2, Pyswarm, is_native=True),
        }
        results: dict[str, Any] = {"memory": {name: memory(target) for name, target in targets.items()}}
        report_progress(json.dumps(results))
        for target in targets.values():
            start(target, len(target.hosts))  # a node's first task takes longer
        bare = BareRuntime(targets["native"])

        def compared(way: Callable[[Target], float], floor: Callable[[], float], rounds: int) -> dict[str, Any]:
            ways = {name: partial(way, target) for name, target in targets.items()}
            found = in_turns({**ways, "floor": floor}, rounds, "s")
            report_progress(json.dumps(found))
            return found

        results |= {
            "one": compared(partial(start, replicas=1), partial(bare.start, 1), 4 * rounds),
            "many": compared(partial(start, replicas=MANY), partial(bare.start, MANY), rounds),
            "update": compared(update, bare.update, rounds),
        }
        for target in targets.values():
            add_network(target)
        results["network"] = compared(partial(start, replicas=1, network=NETWORK), partial(bare.start, 1), 4 * rounds)
    publish("executors", results)


if __name__ == "__main__":
    main()
