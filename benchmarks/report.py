"""Formats and prints the results of benchmarks."""

import json
import os
import platform
import statistics
import sys
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any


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
    found: dict[str, list[float]] = {name: [] for name in ways}
    for number in range(rounds):
        for name in ways if number % 2 else reversed(list(ways)):
            found[name].append(ways[name]())
    first, *others = found
    ratios = {
        f"ratio: {name}": round(statistics.median(a / b for a, b in zip(found[name], found[first], strict=True)), 2)
        for name in others
    }
    return {**{f"{name}_{unit}": summary(values) for name, values in found.items()}, **ratios}


def publish(benchmark: str, results: Any) -> None:
    machine = {"kernel": platform.release(), "python": platform.python_version(), "cpus": _cpus()}
    now = datetime.now(UTC).isoformat(timespec="seconds")
    print(json.dumps({"benchmark": benchmark, "at": now, "machine": machine, "results": results}, indent=2))


def _cpus() -> int:
    return len(os.sched_getaffinity(0))
