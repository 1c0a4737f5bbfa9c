"""Runs the benchmarks `changes`, `logs`, `rolling` and `takeover` with this version and with version 0.7.0.

Run it with `python -m benchmarks.versions`, which prints JSON; `logs` and `rolling` need root. The versions take turns,
and the same code measures both. For each figure, `ratio: current` is the median of this version's ratios to 0.7.0, so
less than 1 is faster.
"""

import argparse
import json
import os
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from benchmarks import logs, rolling
from benchmarks.report import figures_in_turns, publish, report_progress
from benchmarks.target import Pyswarm
from pyswarm.tools.dev import Host
from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.servers.versions import PROJECT, unpack_last_release

Figures = dict[str, float]


class FromSource(Pyswarm):
    """A cluster whose daemons run the code in the folder `source`."""

    def __init__(self, cluster: Cluster, source: Path) -> None:
        self._cluster = cluster
        self._source = source
        super().__init__(cluster.lab)

    def start_daemon(self, host: Host) -> None:
        self._cluster.start_daemon_from(self._source, host.name)


def run_module(source: Path, module: str, *arguments: str) -> Any:
    """Run a benchmark that imports pyswarm's packages from the folder `source`, and return its results."""
    command = [sys.executable, "-P", "-m", f"benchmarks.{module}", *arguments]
    environment = os.environ | {"PYTHONPATH": f"{source}:{PROJECT}"}
    done = subprocess.run(command, env=environment, stdout=subprocess.PIPE, check=True)
    return json.loads(done.stdout)["results"]


def measure_changes(source: Path, options: argparse.Namespace) -> Figures:
    results = run_module(source, "changes", f"--nodes={options.nodes}", f"--tasks={10 * options.nodes}")
    return {change: times["median"] for change, times in results["ms"].items()}


def measure_logs(source: Path, options: argparse.Namespace) -> Figures:
    with new_hosts(managers=2, workers=1) as cluster:
        results = logs.compare(FromSource(cluster, source), source, lines=200_000, rounds=3)
    ways = ("own engine", "leader", "other manager")
    return {f"{way} {figure}": found[f"{way}_s"]["median"] for figure, found in results.items() for way in ways}


def measure_rolling(source: Path, options: argparse.Namespace) -> Figures:
    with new_hosts(managers=3, workers=2) as cluster:
        target = FromSource(cluster, source)
        update = rolling.rolling_update(target)
        crash = rolling.crash(target)
    return {
        "update": update["all_new_s"]["median"],
        "rollback": update["all_old_again_s"]["median"],
        "crash": crash["s"]["median"],
    }


def measure_takeover(source: Path, options: argparse.Namespace) -> Figures:
    results = run_module(source, "takeover", f"--agents={options.agents}", "--processes=2")
    return {
        "ready": results["start"]["ready_s"],
        "tasks_running": results["start"]["tasks_running_s"],
        "all_sessions": results["loss_of_leader"]["all_sessions_s"],
        "managers_cpu": results["loss_of_leader"]["managers_cpu_s"],
    }


MEASURES: dict[str, Callable[[Path, argparse.Namespace], Figures]] = {
    "changes": measure_changes,
    "logs": measure_logs,
    "rolling": measure_rolling,
    "takeover": measure_takeover,
}
UNITS = {"changes": "ms", "logs": "s", "rolling": "s", "takeover": "s"}


def measured(name: str, way: str, source: Path, options: argparse.Namespace) -> Figures:
    figures = MEASURES[name](source, options)
    report_progress(f"{name}, {way}: {figures}")
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", action="append", choices=list(MEASURES))
    parser.add_argument("--nodes", type=int, default=10_000, help="nodes in `changes`, each with ten tasks")
    parser.add_argument("--agents", type=int, default=2500, help="agents in `takeover`")
    options = parser.parse_args()
    results = {}
    with TemporaryDirectory() as folder:
        sources = {"released": unpack_last_release(Path(folder)), "current": PROJECT}
        for name in options.only or MEASURES:
            ways = {way: partial(measured, name, way, source, options) for way, source in sources.items()}
            results[name] = figures_in_turns(ways, options.rounds, UNITS[name])
    publish("versions", results)


if __name__ == "__main__":
    main()
