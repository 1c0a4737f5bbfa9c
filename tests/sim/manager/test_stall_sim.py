"""Clusters whose daemons stall, in simulated time. `CLUSTER_SEEDS` selects the seeds."""

import pytest

from tests.sim.manager.test_cluster_sim import seeds
from tests.support.cluster_sim.stall_run import StallSimulation

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", seeds("0-2"))
def test_short_stalls_stop_no_task_and_fail_no_release(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__}")
    assert StallSimulation(seed, has_long_stalls=False).run(400)["short stall"]


@pytest.mark.parametrize("seed", seeds("0-2"))
def test_long_stalls_keep_the_last_tasks_reachable_and_repeat_no_migration(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__}")
    StallSimulation(seed, has_long_stalls=True).run(900)


@pytest.mark.nightly
def test_the_simulation_of_stalls_has_all_outcomes() -> None:
    missing = {"stayed", "replaced", "lost migration"}
    for seed in range(100):
        missing -= (+StallSimulation(seed, has_long_stalls=True).run(900)).keys()
        if not missing:
            return
    pytest.fail(f"no simulation has {missing}")
