"""Clusters with releases, in simulated time. `CLUSTER_SEEDS` selects the seeds."""

import pytest

from core.settings.releases import ACTIVE, State
from tests.sim.manager.test_cluster_sim import seeds
from tests.support.cluster_sim.release_backup_run import ReleaseBackupSimulation
from tests.support.cluster_sim.release_run import ReleaseSimulation

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", seeds("0-4"))
def test_releases_keep_their_rules(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__}")
    ReleaseSimulation(seed).run()


@pytest.mark.parametrize("seed", seeds("0-1"))
def test_releases_keep_their_rules_with_a_new_leader_after_each_entry(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__}")
    ReleaseSimulation(seed, restless=True).run(120)


@pytest.mark.parametrize("seed", seeds("0-1"))
def test_backups_precede_migrations(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__}")
    assert ReleaseBackupSimulation(seed, restless=seed % 2 == 1).run(120)["backed up"]


@pytest.mark.parametrize("seed", [120, 214])
def test_pruned_service_that_has_never_started_does_not_return(seed: int) -> None:
    ReleaseSimulation(seed).run()


def test_the_simulation_has_all_results() -> None:
    missing = set(State) - set(ACTIVE)
    for seed in range(10):
        if not (missing := missing - ReleaseSimulation(seed).run().keys()):
            return
    pytest.fail(f"no release ends as {missing}")
