"""Runs generated releases for `benchmarks.verdicts`, with the version of pyswarm that is on PYTHONPATH.

Each line of the input has a kind, a rate and a seed as JSON. Each line of the output has the `Result`.
"""

import json
import sys
from typing import NamedTuple

from benchmarks.report import report_progress
from core import logs
from tests.support.verdicts.application_kinds import ALL_GOOD
from tests.support.verdicts.run import WATCH, Run


class Result(NamedTuple):
    failures: int | None
    """The failed visits until the revert; None without one."""
    prolonged: bool
    warned: bool
    untested: bool


def result_of(kind: str, rate: float, seed: int, version: str) -> Result:
    run = Run(kind, rate, seed)
    is_reverted, second, evidence, is_prolonged = run.release()
    if is_reverted and kind in ALL_GOOD:
        report_progress(f"false revert by {version}: {kind}, rate {rate:.3g}, seed {seed}, second {second}")
    return Result(
        failures=run.failures_until(second) if is_reverted else None,
        prolonged=not is_reverted and is_prolonged,
        warned=not is_reverted and evidence.worse_paths > 0,
        untested=not run.failures_until(WATCH),
    )


if __name__ == "__main__":
    logs.configure(level="error")
    for line in sys.stdin:
        kind, rate, seed = json.loads(line)
        print(json.dumps(result_of(kind, rate, seed, "the released version")), flush=True)
