"""Scores the watch of releases on generated traffic, beside that of version 0.5.0. It prints JSON.

Run it with `python -m benchmarks.verdicts`. The results depend only on the seeds. `tests/support/verdicts` has the
sites and the kinds of releases. The figures, for each kind and for each rate:

  reverted   the percentage of the releases
  failures   the median of the failed visits until the revert
  prolonged  the percentage of the releases that have passed, but later than after 20 s
  warned     the percentage that have passed with a warning
  untested   the percentage in whose first 20 s no visit has failed, so that no watch could catch them
"""

import argparse
import json
import os
import subprocess
import sys
from collections import Counter
from collections.abc import Sequence
from itertools import product
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

from benchmarks.report import publish, report_progress
from tests.support.servers.versions import RELEASE_0_5, unpack
from tests.support.verdicts.application_kinds import ALL_GOOD, KINDS
from tests.support.verdicts.kinds import MOSTLY_BROKEN
from tests.support.verdicts.run import WATCH, Run
from tests.support.verdicts.sites import RATES


class Score(NamedTuple):
    kind: str
    rate: float
    released: int | None
    current: int | None
    """The failures until the revert; None without one."""
    prolonged: bool
    warned: bool
    untested: bool


def score(kind: str, rate: float, seed: int, released: "subprocess.Popen[str]") -> Score:
    run = Run(kind, rate, seed)
    is_reverted, second, evidence = run.watch()
    if is_reverted and kind in ALL_GOOD:
        report_progress(f"false revert: {kind}, rate {rate:.3g}, seed {seed}, second {second}: {evidence.worst[:3]}")
    run.generate(WATCH)
    released_second = _ask(released, run)
    return Score(
        kind,
        rate,
        released=run.failures_until(released_second) if released_second else None,
        current=run.failures_until(second) if is_reverted else None,
        prolonged=not is_reverted and second > WATCH,
        warned=not is_reverted and evidence.worse_paths > 0,
        untested=not run.failures_until(WATCH),
    )


def _ask(released: "subprocess.Popen[str]", run: Run) -> int:
    assert released.stdout is not None
    answered = [exchange for exchange in run.exchanges if exchange.is_answered]
    requests = Counter(exchange.reported_at for exchange in answered)
    errors = Counter(exchange.reported_at for exchange in answered if exchange.response.status >= 500)
    rows = [(second, number, errors[second]) for second, number in requests.items()]
    print(json.dumps([WATCH, rows]), file=released.stdin, flush=True)
    return int(released.stdout.readline())


def figures_of(scores: Sequence[Score]) -> dict[str, Any]:
    figures: dict[str, Any] = {"n": len(scores)}
    for version in ("released", "current"):
        failures = [found for item in scores if (found := getattr(item, version)) is not None]
        figures[f"{version}_reverted"] = round(100 * len(failures) / len(scores), 2)
        figures[f"{version}_failures"] = median(failures) if failures else 0
    for name in ("prolonged", "warned", "untested"):
        figures[name] = round(100 * sum(getattr(item, name) for item in scores) / len(scores), 2)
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
    parser.add_argument("--seeds", type=int, default=100, help="releases of each kind and rate; a tenth at the highest")
    parser.add_argument("--first-seed", type=int, default=0)
    parser.add_argument("--only", action="append", choices=KINDS)
    arguments = parser.parse_args()
    seeds = range(arguments.first_seed, arguments.first_seed + arguments.seeds)
    with TemporaryDirectory() as folder:
        variables = os.environ | {"PYTHONPATH": str(unpack(RELEASE_0_5, Path(folder)))}
        command = [sys.executable, "-P", str(Path(__file__).with_name("verdicts_released.py"))]
        with subprocess.Popen(command, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as old:
            cases = product(arguments.only or KINDS, RATES, seeds)
            # The highest rate takes longest, and chance matters least there.
            scores = [score(kind, rate, seed, old) for kind, rate, seed in cases if rate < max(RATES) or seed % 10 == 0]
    publish("verdicts", results_of(scores))


if __name__ == "__main__":
    main()
