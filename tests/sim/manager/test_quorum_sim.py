"""A service with a quorum, in simulated time. `CLUSTER_SEEDS` selects the seeds."""

import pytest

from tests.support.cluster_sim.quorum_run import QuorumSimulation
from tests.support.cluster_sim.run import seeds

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", seeds("0-3"))
def test_no_action_takes_a_member_that_the_quorum_needs(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__}")
    assert QuorumSimulation(seed).run(60)["stop"]


def test_simulation_notices_a_missing_guard(monkeypatch) -> None:
    monkeypatch.setattr("manager.rules.members.why_needed", lambda view, task: "")
    with pytest.raises(AssertionError, match="leaves only"):
        QuorumSimulation(0).run(60)
