"""Tests that random actions of users, nodes and managers break no rule of `tests.support.cluster_sim`."""

from random import Random

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, rule

from tests.support.cluster_sim.run import ACTS, Simulation

# After a failure, Hypothesis needs this time to find the shortest example.
pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

seeds = st.integers(0, 1_000)


class ClusterMachine(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self._rng = Random(0)
        self._simulation = Simulation(self._rng, nodes=2, history=2)

    @rule(act=st.sampled_from(ACTS), seed=seeds)
    def act(self, act: str, seed: int) -> None:
        self._rng.seed(seed)
        self._simulation.act(act)

    @rule(seconds=st.sampled_from([0.1, 1, 5, 30]), seed=seeds)
    def advance_clock(self, seconds: float, seed: int) -> None:
        self._rng.seed(seed)
        self._simulation.run(seconds)

    def teardown(self) -> None:
        self._simulation.settle()


TestCluster = ClusterMachine.TestCase
TestCluster.settings = settings(max_examples=60, stateful_step_count=40, deadline=None, print_blob=True)
