"""2,000 seeds of each mode of the simulation in which all features meet. This is the suite `simulations`."""

from collections.abc import Callable, Iterable

import pytest

from tests.support.cluster_sim.mixed.broken_run import BrokenSimulation
from tests.support.cluster_sim.mixed.run import MixedSimulation
from tests.support.cluster_sim.mixed.uneven.run import has_uneven_nodes, simulation_of

pytestmark = pytest.mark.nightly

SEEDS = 2000
SEEDS_IN_TEST = 50
RANGES = [range(first, first + SEEDS_IN_TEST) for first in range(0, SEEDS, SEEDS_IN_TEST)]
each_range = pytest.mark.parametrize("seeds", RANGES, ids=lambda seeds: f"{seeds[0]}-{seeds[-1]}")


def check(new_simulation: Callable[[int], MixedSimulation], flag: str, seeds: Iterable[int]) -> None:
    failures = [
        f"python -m tests.support.cluster_sim.mixed {flag}{seed}: {violation.rule}: {violation.detail}"
        for seed in seeds
        for violation in new_simulation(seed).run().violations.values()
    ]
    if failures:
        pytest.fail("\n".join(failures), pytrace=False)


@each_range
def test_default_seeds_keep_the_promises(seeds: range) -> None:
    check(simulation_of, "", seeds)


@each_range
def test_seeds_with_equal_nodes_keep_the_promises(seeds: range) -> None:
    """The other seeds have equal nodes by default."""
    check(MixedSimulation, "--equal-nodes ", filter(has_uneven_nodes, seeds))


@each_range
def test_seeds_with_broken_versions_keep_the_promises(seeds: range) -> None:
    check(BrokenSimulation, "--broken ", seeds)
