"""Scores whole releases on generated traffic. It prints JSON.

Run it with `python -m benchmarks.verdicts`. The results depend only on the seeds. `tests/support/verdicts` has the
sites and the kinds of releases. The figures, for each kind and for each rate:

  reverted   the percentage of the releases
  failures   the median of the failed visits until the revert
  prolonged  the percentage of the releases that have passed, but only after a longer watch
  warned     the percentage that have passed with a warning
  untested   the percentage in whose first 20 s no visit has failed, so that no watch could catch them
"""

import argparse
from collections.abc import Sequence
from itertools import product
from statistics import median
from typing import Any, NamedTuple

from benchmarks.report import publish, report_progress
from core import logs
from tests.support.verdicts.application_kinds import ALL_GOOD, KINDS
from tests.support.verdicts.kinds import MOSTLY_BROKEN
from tests.support.verdicts.run import WATCH, Run
from tests.support.verdicts.sites import RATES


class Result(NamedTuple):
    failures: int | None
    """The failed visits until the revert; None without one."""
    prolonged: bool
    warned: bool
    untested: bool


class Score(NamedTuple):
    kind: str
    rate: float
    result: Result


def result_of(kind: str, rate: float, seed: int) -> Result:
    run = Run(kind, rate, seed)
    is_reverted, second, evidence, is_prolonged = run.release()
    if is_reverted and kind in ALL_GOOD:
        report_progress(f"false revert: {kind}, rate {rate:.3g}, seed {seed}, second {second}")
    return Result(
        failures=run.failures_until(second) if is_reverted else None,
        prolonged=not is_reverted and is_prolonged,
        warned=not is_reverted and evidence.worse_paths > 0,
        untested=not run.failures_until(WATCH),
    )


def figures_of(scores: Sequence[Score]) -> dict[str, Any]:
    failures = [item.result.failures for item in scores if item.result.failures is not None]
    figures: dict[str, Any] = {
        "n": len(scores),
        "current_reverted": round(100 * len(failures) / len(scores), 2),
        "current_failures": median(failures) if failures else 0,
    }
    for name in ("prolonged", "warned", "untested"):
        figures[name] = round(100 * sum(getattr(item.result, name) for item in scores) / len(scores), 2)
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
    cases = product(arguments.only or KINDS, RATES, seeds)
    # The highest rate takes longest, and chance matters least there.
    chosen = [(kind, rate, seed) for kind, rate, seed in cases if rate < max(RATES) or seed % 10 == 0]
    scores = [Score(kind, rate, result_of(kind, rate, seed)) for kind, rate, seed in chosen]
    publish("verdicts", results_of(scores))


if __name__ == "__main__":
    main()
