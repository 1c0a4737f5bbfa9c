"""Tests the Raft log under random faults. `RAFT_SEEDS=17,18` or `RAFT_SEEDS=0-299` selects the seeds."""

import gc
import os
from collections import Counter
from collections.abc import Callable
from functools import cache
from pathlib import Path

import pytest

from tests.support.raft_sim.faults import KINDS
from tests.support.raft_sim.fuzz import RULES, SEEDS_FOR_ALL_FAULTS, Run, run_seed

pytestmark = pytest.mark.slow
DEFAULT_SEEDS = "0-29"
MERGE_SEEDS = 8
"""The suite `release` runs the higher ones."""


def seeds() -> list[int]:
    found: list[int] = []
    for part in os.environ.get("RAFT_SEEDS", DEFAULT_SEEDS).split(","):
        first, _, last = part.partition("-")
        found += range(int(first), int(last or first) + 1)
    return found


@pytest.fixture(scope="module")
def run_once(tmp_path_factory: pytest.TempPathFactory) -> Callable[[int], Run]:
    """Return a function that runs a seed, or returns its earlier run: the test of the coverage needs all runs."""
    return cache(lambda seed: run_seed(seed, tmp_path_factory.mktemp("seed")))


def in_tier(seed: int):
    return seed if seed < MERGE_SEEDS else pytest.param(seed, marks=pytest.mark.release)


@pytest.mark.parametrize("seed", [in_tier(seed) for seed in seeds()])
def test_log_is_linearizable_under_random_faults(seed: int, run_once: Callable[[int], Run]) -> None:
    print(f"to repeat: RAFT_SEEDS={seed} pytest {__file__}")
    run = run_once(seed)
    print(f"{run.events} events in {run.seconds:.0f} simulated seconds, {run.acknowledged} acknowledged writes")


def test_seed_is_repeatable(tmp_path: Path) -> None:
    """Run a seed twice, the second time without garbage collection.

    The objects of the second run then have other memory addresses, which must not change the result.
    """
    for folder in ("first", "second"):
        (tmp_path / folder).mkdir()
    first = run_seed(5, tmp_path / "first")
    gc.disable()
    try:
        assert run_seed(5, tmp_path / "second") == first
    finally:
        gc.enable()


if len(seeds()) >= SEEDS_FOR_ALL_FAULTS:

    @pytest.mark.release
    def test_all_faults_and_guard_rules_occurred(run_once: Callable[[int], Run]) -> None:
        """Check all seeds of this run together: a fault that never occurs is not tested.

        A rule of `raft.guard` occurs when it changes or drops a Raft message.
        """
        faults = sum((run_once(seed).faults for seed in seeds()), Counter())
        fired = sum((run_once(seed).rules for seed in seeds()), Counter())
        print(f"faults {dict(faults)}, rules {dict(fired)}")
        assert [kind for kind in KINDS if not faults[kind]] == []
        assert [rule for rule in RULES if not fired[rule]] == []
