"""Formats and prints the results of benchmarks."""

import json
import os
import platform
import re
import shutil
import statistics
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from pyswarm.tools.dev.host import OTHER_ENGINE


def report_progress(line: str) -> None:
    print(line, file=sys.stderr, flush=True)


def summary(values: Sequence[float]) -> dict[str, float]:
    ordered = sorted(values)
    return {
        "n": len(ordered),
        "median": round(statistics.median(ordered), 4),
        "p99": round(ordered[min(len(ordered) - 1, int(len(ordered) * 0.99))], 4),
        "min": round(ordered[0], 4),
        "max": round(ordered[-1], 4),
    }


def in_turns(ways: Mapping[str, Callable[[], float]], rounds: int, unit: str) -> dict[str, Any]:
    """Measure the ways in turns, so that other programs slow down all of them equally.

    Return a summary of each way, and the median of its ratios to the first way.
    """
    return _compare(_take_turns(ways, rounds), unit)


def figures_in_turns(ways: Mapping[str, Callable[[], Mapping[str, float]]], rounds: int, unit: str) -> dict[str, Any]:
    """Do the same as `in_turns` for ways that measure several figures at once. Return its result for each figure."""
    by_figure: dict[str, dict[str, list[float]]] = {}
    for way, turns in _take_turns(ways, rounds).items():
        for figure in turns[0]:
            by_figure.setdefault(figure, {})[way] = [turn[figure] for turn in turns]
    return {figure: _compare(found, unit) for figure, found in by_figure.items()}


def _take_turns[T](ways: Mapping[str, Callable[[], T]], rounds: int) -> dict[str, list[T]]:
    found: dict[str, list[T]] = {name: [] for name in ways}
    for number in range(rounds):
        for name in ways if number % 2 else reversed(list(ways)):
            found[name].append(ways[name]())
    return found


def _compare(found: Mapping[str, Sequence[float]], unit: str) -> dict[str, Any]:
    first, *others = found
    ratios = {
        f"ratio: {name}": round(statistics.median(a / b for a, b in zip(found[name], found[first], strict=True)), 2)
        for name in others
    }
    return {**{f"{name}_{unit}": summary(values) for name, values in found.items()}, **ratios}


def publish(benchmark: str, results: Any) -> None:
    machine = {"kernel": platform.release(), "python": platform.python_version(), "cpus": _cpus()}
    if docker := _engine_version():
        machine["docker"] = docker
    now = datetime.now(UTC).isoformat(timespec="seconds")
    print(json.dumps({"benchmark": benchmark, "at": now, "machine": machine, "results": results}, indent=2))


def _cpus() -> int:
    return len(os.sched_getaffinity(0))


def _engine_version() -> str | None:
    """Return the version of the hosts' Docker Engine, such as 20.10, or None if no engine is installed."""
    other = os.environ.get(OTHER_ENGINE)
    engine = shutil.which("dockerd", path=f"{other}/usr/sbin:{other}/usr/bin" if other else None)
    if engine is None:
        return None
    found = re.search(r"\d+\.\d+", subprocess.check_output([engine, "--version"], text=True))
    return found[0] if found else None
