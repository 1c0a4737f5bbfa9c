"""Measures the CPU time of `pyswarm stats` and `docker stats` for 100 tasks on one node, and that of the idle node.

`python -m benchmarks.usage` prints JSON. It needs root.
"""

import os
import signal
import subprocess
import time
from ipaddress import IPv4Network
from pathlib import Path
from typing import Any

import psutil

from benchmarks.report import publish, report_progress
from benchmarks.target import Pyswarm
from pyswarm.tools.dev import Host, Lab, LabConfig

CONFIG = LabConfig(name="psusage", root=Path("/var/lib/pyswarm-usage"), subnet=IPv4Network("10.213.78.0/24"))
SERVICES = tuple(f"web-{number}" for number in range(5))
TASKS = 20
"""The number of tasks of each service."""
SECONDS = 20.0
_SETTLE = 5.0
"""Seconds before each measurement."""
COMMANDS = {
    "idle": ("sleep", "1000"),
    "pyswarm stats": ("pyswarm", "stats", *SERVICES),
    "idle after pyswarm stats": ("sleep", "1000"),
    "docker stats": ("docker", "stats"),
}


def measure(host: Host, command: tuple[str, ...]) -> dict[str, float]:
    """Run a command for a while. Return the CPU use of the host's programs in percent of a core.

    The programs in containers are not included.
    """
    process = subprocess.Popen(host.command(*command), stdout=subprocess.DEVNULL)
    try:
        time.sleep(_SETTLE)
        before, begin = _cpu_seconds(host), time.monotonic()
        time.sleep(SECONDS)
        after, seconds = _cpu_seconds(host), time.monotonic() - begin
    finally:
        for pid, running in host.processes().items():
            if running.strip().endswith(" ".join(command)):
                os.kill(pid, signal.SIGKILL)
        process.wait()
    used = {name: (after[name] - before.get(name, 0.0)) / seconds * 100 for name in after}
    return {name: round(percent, 2) for name, percent in used.items() if percent >= 0.05} | {
        "total": round(sum(used.values()), 2)
    }


def _cpu_seconds(host: Host) -> dict[str, float]:
    """Return the CPU time of the host's processes by program."""
    found: dict[str, float] = {}
    for pid, command in host.processes().items():
        try:
            times = psutil.Process(pid).cpu_times()
        except psutil.NoSuchProcess:
            continue
        words = command.split()
        name = " ".join(Path(word).name for word in words[: 1 if "python" not in command else 3])
        found[name] = found.get(name, 0.0) + times.user + times.system
    return found


def main() -> None:
    lab = Lab(CONFIG)
    lab.down()
    try:
        lab.up(managers=1, workers=0, report=report_progress)
        target, (host,) = Pyswarm(lab), lab.hosts
        api = target.api(host)
        for name in SERVICES:
            service = target.create(api, name, TASKS)
            target.wait(lambda service=service: target.running(api, service) == TASKS, pause=0.5)
        results: dict[str, Any] = {}
        for name, command in COMMANDS.items():
            results[name] = measure(host, command)
            report_progress(f"{name}: {results[name]}")
    finally:
        lab.down()
    publish("usage", results)


if __name__ == "__main__":
    main()
