"""Scores whole releases on generated traffic, beside those of version 0.6.0. It prints JSON.

Run it with `python -m benchmarks.verdicts`. The results depend only on the seeds. `tests/support/verdicts` has the
sites and the kinds of releases. The figures, for each kind and for each rate:

  reverted   the percentage of the releases
  failures   the median of the failed visits until the revert
  prolonged  the percentage of the releases that have passed, but only after a longer watch
  warned     the percentage that have passed with a warning
  untested   the percentage in whose first 20 s no visit has failed, so that no watch could catch them
"""

import argparse
import json
import os
import subprocess
import sys
from collections.abc import Sequence
from itertools import product
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

from benchmarks.report import publish
from benchmarks.verdict_runs import Result, result_of
from core import logs
from tests.support.servers.versions import RELEASE_0_6, unpack
from tests.support.verdicts.application_kinds import ALL_GOOD, KINDS
from tests.support.verdicts.kinds import MOSTLY_BROKEN
from tests.support.verdicts.sites import RATES


class Score(NamedTuple):
    kind: str
    rate: float
    released: Result
    current: Result


def score(kind: str, rate: float, seed: int, released: "subprocess.Popen[str]") -> Score:
    assert released.stdout is not None
    print(json.dumps([kind, rate, seed]), file=released.stdin, flush=True)
    current = result_of(kind, rate, seed, "this version")
    return Score(kind, rate, Result(*json.loads(released.stdout.readline())), current)


def figures_of(scores: Sequence[Score]) -> dict[str, Any]:
    figures: dict[str, Any] = {"n": len(scores)}
    for version in ("released", "current"):
        failures = [found for item in scores if (found := getattr(item, version).failures) is not None]
        figures[f"{version}_reverted"] = round(100 * len(failures) / len(scores), 2)
        figures[f"{version}_failures"] = median(failures) if failures else 0
    for name in ("prolonged", "warned", "untested"):
        figures[name] = round(100 * sum(getattr(item.current, name) for item in scores) / len(scores), 2)
    return figures


def results_of(scores: Sequence[Score]) -> dict[str, Any]:
    groups: dict[str, list[Score]] = {}
    for item in scores:
        family = "good" if item.kind in ALL_GOOD else "mostly broken" if item.kind in MOSTLY_BROKEN else "partly broken"
        for name in (item.kind, family, f"{family} at {60 * item.rate:.0f} a minute"):
            groups.setdefault(name, []).append(item)
    return {name: figures_of(group) for name, group in groups.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=int, default=30, help="releases of each kind and rate; a tenth at the highest")
    parser.add_argument("--first-seed", type=int, default=0)
    parser.add_argument("--only", action="append", choices=KINDS)
    arguments = parser.parse_args()
    logs.configure(level="error")
    seeds = range(arguments.first_seed, arguments.first_seed + arguments.seeds)
    with TemporaryDirectory() as folder:
        variables = os.environ | {"PYTHONPATH": f"{unpack(RELEASE_0_6, Path(folder))}:{Path(__file__).parents[1]}"}
        command = [sys.executable, "-P", "-m", "benchmarks.verdict_runs"]
        with subprocess.Popen(command, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as old:
            cases = product(arguments.only or KINDS, RATES, seeds)
            # The highest rate takes longest, and chance matters least there.
            scores = [score(kind, rate, seed, old) for kind, rate, seed in cases if rate < max(RATES) or seed % 10 == 0]
    publish("verdicts", results_of(scores))


if __name__ == "__main__":
    main()
