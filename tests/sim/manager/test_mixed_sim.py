"""Clusters in which all features meet, in simulated time. `CLUSTER_SEEDS` selects the seeds."""

import pytest

from tests.sim.manager.test_cluster_sim import seeds
from tests.support.cluster_sim.mixed.run import MixedSimulation

QUICK_SEEDS = (10, 18, 22, 47)
"""They have a tight cluster, a mistyped constraint and tag, a deployment in a watch, and a rebalanced migration."""


def in_tier(seed: int):
    return seed if seed in QUICK_SEEDS else pytest.param(seed, marks=pytest.mark.slow)


@pytest.mark.parametrize(
    "seed",
    [
        in_tier(seed)
        for seed in seeds(
            "0-39,47,59,150,241,248,256,268,282,367,401,664,948,978,1100,1140,1153,1190,1270,1386,1775,1951,1971"
        )
    ],
)
def test_mixed_features_keep_the_promises(seed: int) -> None:
    if violations := MixedSimulation(seed).run().violations:
        hint = f"to repeat: python -m tests.support.cluster_sim.mixed {seed}"
        pytest.fail("\n\n".join([hint, *map(str, violations.values())]), pytrace=False)


@pytest.mark.slow
def test_seed_is_repeatable() -> None:
    assert MixedSimulation(3).run().events == MixedSimulation(3).run().events


@pytest.mark.nightly
def test_seeds_with_long_stalls_have_all_outcomes() -> None:
    missing = {"stayed", "replaced", "lost migration"}
    for seed in range(19, 4000, 20):
        missing -= (+MixedSimulation(seed).run().outcomes).keys()
        if not missing:
            return
    pytest.fail(f"no simulation has {missing}")
