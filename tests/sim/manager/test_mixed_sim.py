"""Clusters in which all features meet, in simulated time. `CLUSTER_SEEDS` selects the seeds."""

import pytest

from tests.support.cluster_sim.mixed.broken_run import BrokenSimulation
from tests.support.cluster_sim.mixed.run import MixedSimulation
from tests.support.cluster_sim.mixed.smoke_run import SmokeSimulation
from tests.support.cluster_sim.mixed.uneven.run import simulation_of
from tests.support.cluster_sim.run import seeds

QUICK_SEEDS = (10, 18, 22, 47)
"""They have a tight cluster, a mistyped constraint and tag, a deployment in a watch, and a rebalanced migration."""
MERGE_SEEDS = 20
"""The suite `release` runs the higher ones."""
EARLIER_FAILURES = (47, 48, 59, 91, 150, 241, 242, 248, 256, 261, 268, 282, 307, 367, 401, 606, 664, 906, 948, 978)
EARLIER_FAILURES += (1032, 1058, 1100, 1140, 1153, 1190, 1270, 1386, 1739, 1775, 1951, 1971)
"""These seeds have failed with equal nodes."""


def in_tier(seed: int):
    if seed in QUICK_SEEDS:
        return seed
    return pytest.param(seed, marks=pytest.mark.slow if seed < MERGE_SEEDS else pytest.mark.release)


def check(simulation: MixedSimulation, arguments: str) -> None:
    if violations := simulation.run().violations:
        hint = f"to repeat: python -m tests.support.cluster_sim.mixed {arguments}"
        pytest.fail("\n\n".join([hint, *map(str, violations.values())]), pytrace=False)


@pytest.mark.parametrize("seed", [in_tier(seed) for seed in seeds("0-29,67,119,207,209,327,1073,1515,1731")])
def test_mixed_features_keep_the_promises(seed: int) -> None:
    check(simulation_of(seed), str(seed))


@pytest.mark.parametrize("seed", [in_tier(seed) for seed in EARLIER_FAILURES])
def test_earlier_failures_do_not_return(seed: int) -> None:
    check(MixedSimulation(seed), f"--equal-nodes {seed}")


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds("1,3,27"))
def test_equal_nodes_keep_the_promises(seed: int) -> None:
    check(MixedSimulation(seed), f"--equal-nodes {seed}")


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds("5,14,19,22,26,34,36,38,63,73,161,173"))
def test_broken_versions_do_not_serve_for_long(seed: int) -> None:
    check(BrokenSimulation(seed), f"--broken {seed}")


@pytest.mark.release
@pytest.mark.parametrize("seed", [209, 295, 300, 362, 413, 530, 598, 689, 734, 1071, 1093, 1353, 1423, 1648])
def test_earlier_failures_with_broken_versions_do_not_return(seed: int) -> None:
    check(BrokenSimulation(seed), f"--broken {seed}")


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds("1-4,58"))
def test_versions_that_fail_their_smoke_tests_reach_no_visitor(seed: int) -> None:
    check(SmokeSimulation(seed), f"--smoke-tests {seed}")


@pytest.mark.slow
@pytest.mark.parametrize("seed", [2, 3])
@pytest.mark.release
def test_seed_is_repeatable(seed: int) -> None:
    assert simulation_of(seed).run().events == simulation_of(seed).run().events


@pytest.mark.nightly
def test_seeds_with_long_stalls_have_all_outcomes() -> None:
    missing = {"stayed", "replaced", "lost migration"}
    for seed in range(19, 4000, 20):
        missing -= (+MixedSimulation(seed).run().outcomes).keys()
        if not missing:
            return
    pytest.fail(f"no simulation has {missing}")
