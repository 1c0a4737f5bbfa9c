"""Clusters with releases, in simulated time. `CLUSTER_SEEDS` selects the seeds."""

import pytest

from core.settings.releases import ACTIVE, Cause, State
from tests.support.cluster_sim.hang_run import HangSimulation
from tests.support.cluster_sim.pressure_run import PressureSimulation
from tests.support.cluster_sim.release_backup_run import ReleaseBackupSimulation
from tests.support.cluster_sim.release_run import ReleaseSimulation
from tests.support.cluster_sim.release_switch_run import SwitchSimulation
from tests.support.cluster_sim.restart_run import RestartSimulation
from tests.support.cluster_sim.run import seeds
from tests.support.cluster_sim.stop_run import StopSimulation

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


@pytest.mark.parametrize("seed", seeds("0-2"))
def test_clients_keep_a_ready_task_under_the_policy_safe(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__}")
    SwitchSimulation(seed).run()


@pytest.mark.parametrize("seed", seeds("0"))
def test_clients_keep_a_ready_task_with_a_new_leader_after_each_entry(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__}")
    SwitchSimulation(seed, restless=True).run(120)


@pytest.mark.parametrize("seed", seeds("0-1"))
def test_restarts_and_maintenance_keep_their_rules(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__}")
    RestartSimulation(seed, restless=seed % 2 == 1).run()


@pytest.mark.parametrize("seed", seeds("0-1"))
def test_stops_and_starts_keep_their_rules(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__}")
    StopSimulation(seed, restless=seed % 2 == 1).run()


@pytest.mark.parametrize("seed", seeds("0-1"))
def test_good_release_succeeds_although_a_disk_is_full(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__}")
    PressureSimulation(seed, restless=seed % 2 == 1).run(120)


@pytest.mark.parametrize("seed", seeds("0-1"))
def test_releases_keep_their_rules_while_disks_hang(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__}")
    HangSimulation(seed, restless=seed % 2 == 1).run(120)


@pytest.mark.nightly
def test_the_simulation_of_hangs_moves_tasks() -> None:
    assert any(HangSimulation(seed).run(120)["moved"] for seed in range(20))


@pytest.mark.nightly
def test_the_simulation_of_full_disks_excuses_tasks() -> None:
    assert any(PressureSimulation(seed).run(120)["excused"] for seed in range(10))


@pytest.mark.nightly
def test_the_simulation_of_switches_has_all_steps() -> None:
    missing = {"switch kept", "switched back", "handed over", "outage by a fault", Cause.ERRORS, Cause.CANCELLED}
    missing |= {"pool moved"}
    for seed in range(20):
        missing -= SwitchSimulation(seed).run().keys()
        if not missing:
            return
    pytest.fail(f"no simulation has {missing}")


@pytest.mark.parametrize("seed", [120, 214])
def test_pruned_service_that_has_never_started_does_not_return(seed: int) -> None:
    ReleaseSimulation(seed).run()


@pytest.mark.release
def test_the_simulation_has_all_results() -> None:
    missing = set(State) - set(ACTIVE)
    for seed in range(10):
        if not (missing := missing - ReleaseSimulation(seed).run().keys()):
            return
    pytest.fail(f"no release ends as {missing}")
