"""Clusters in which all features meet, in simulated time. `CLUSTER_SEEDS` selects the seeds."""

import pytest

from tests.sim.manager.test_cluster_sim import seeds
from tests.support.cluster_sim.mixed.run import MixedSimulation

QUICK_SEEDS = (0, 1, 2)


def in_tier(seed: int):
    return seed if seed in QUICK_SEEDS else pytest.param(seed, marks=pytest.mark.slow)


@pytest.mark.parametrize("seed", [in_tier(seed) for seed in seeds("0-47")])
def test_mixed_features_keep_the_promises(seed: int) -> None:
    if violations := MixedSimulation(seed).run().violations:
        hint = f"to repeat: python -m tests.support.cluster_sim.mixed {seed}"
        pytest.fail("\n\n".join([hint, *map(str, violations.values())]), pytrace=False)


@pytest.mark.slow
def test_seed_is_repeatable() -> None:
    assert MixedSimulation(3).run().events == MixedSimulation(3).run().events
