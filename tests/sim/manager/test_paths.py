"""Clusters whose services mount folders of a project, in simulated time. `CLUSTER_SEEDS` selects the seeds."""

import pytest

from core.model import Node
from manager.rules import paths
from tests.support.cluster_sim.path_run import NETWORK, PathSimulation
from tests.support.cluster_sim.run import seeds

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", seeds("9,20-24"))
def test_no_task_starts_without_the_data_of_its_folder(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__}")
    PathSimulation(seed).run()


def test_tasks_use_a_network_filesystem_on_several_nodes() -> None:
    assert sum(outcome.startswith(NETWORK) for outcome in PathSimulation(0).run()) > 1


def test_simulation_notices_a_start_on_an_empty_folder(monkeypatch: pytest.MonkeyPatch) -> None:
    def admits(use: paths.Use, node: Node) -> bool:
        state = use.stored and paths.state_on(node, use.stored)
        return state is not None and state.exists

    monkeypatch.setattr(paths, "admits", admits)
    with pytest.raises(AssertionError, match="starts without the rows"):
        _ = [PathSimulation(seed).run() for seed in range(10)]
