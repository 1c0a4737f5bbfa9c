"""Clusters whose services have sidecars, in simulated time. `CLUSTER_SEEDS` selects the seeds."""

import pytest

from manager.scheduler import scheduler
from manager.workloads import sidecars
from tests.support.cluster_sim.group_run import GroupSimulation
from tests.support.cluster_sim.run import seeds

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", seeds("6,9,14"))
@pytest.mark.release
def test_no_group_is_split_and_no_sidecar_is_left_behind(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__}")
    GroupSimulation(seed).run()


def test_the_simulation_has_whole_groups_restarts_and_rollbacks() -> None:
    outcomes = GroupSimulation(12).run()
    assert all(outcomes[name] for name in ("group of 3", "restart of a sidecar", "rollback of a sidecar"))


def test_simulation_notices_a_main_task_that_is_placed_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scheduler, "unplaced_sidecars", lambda view, task: [])
    with pytest.raises(AssertionError, match="is split"):
        GroupSimulation(0).run()


def test_simulation_notices_a_sidecar_that_outlives_its_main_task(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sidecars, "is_live", lambda task: True)
    with pytest.raises(AssertionError, match="is left behind"):
        GroupSimulation(0).run()
