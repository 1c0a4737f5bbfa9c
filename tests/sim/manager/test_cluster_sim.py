"""Whole clusters in simulated time. They must keep the rules in tests/support/cluster_sim during two minutes of random
failures, and must settle afterwards.

`CLUSTER_SEEDS=17,18` or `CLUSTER_SEEDS=0-999` selects the seeds, also of the runs with volumes, images, routes,
encryption and native nodes. A failure prints its seed.
"""

from collections import Counter
from functools import cache

import pytest

from core.model import TransferStep
from tests.support.cluster_sim.encryption_run import ConversionSimulation, EncryptionSimulation
from tests.support.cluster_sim.image_run import ImageSimulation
from tests.support.cluster_sim.native_run import NativeSimulation
from tests.support.cluster_sim.route_run import RouteSimulation
from tests.support.cluster_sim.run import ACTS, Run, Simulation, run_seed, seeds
from tests.support.cluster_sim.volume_run import VolumeSimulation

pytestmark = pytest.mark.slow
DEFAULT_VOLUME_SEEDS = "0-14"
DEFAULT_IMAGE_SEEDS = "0-9"
DEFAULT_ENCRYPTION_SEEDS = "0-5"
DEFAULT_ROUTE_SEEDS = "0-2"
DEFAULT_NATIVE_SEEDS = "0-2"
SEEDS_FOR_ALL_ACTIONS = 50


@cache
def run_once(seed: int, kind: type[Simulation]) -> Run:
    """Run a seed, or return its earlier run: the tests of the coverage need all runs."""
    return run_seed(seed, kind=kind)


def outcomes(kind: type[Simulation], default_seeds: str) -> set[str]:
    return {outcome for seed in seeds(default_seeds) for outcome in run_once(seed, kind).outcomes}


@pytest.mark.parametrize("seed", seeds())
def test_cluster_keeps_all_rules_and_settles(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__}")
    run = run_once(seed, Simulation)
    print(f"{run.acts.total()} actions, {run.entries} log entries")


@pytest.mark.release
@pytest.mark.parametrize("seed", seeds(DEFAULT_VOLUME_SEEDS))
def test_cluster_with_volumes_keeps_all_rules_and_settles(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__} -k volumes")
    run_once(seed, VolumeSimulation)


@pytest.mark.release
@pytest.mark.parametrize("seed", seeds(DEFAULT_IMAGE_SEEDS))
def test_cluster_with_images_keeps_all_rules_and_settles(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__} -k images")
    run_once(seed, ImageSimulation)


@pytest.mark.release
@pytest.mark.parametrize("seed", seeds(DEFAULT_ROUTE_SEEDS))
def test_cluster_with_routes_keeps_all_rules_and_settles(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__} -k routes")
    run_once(seed, RouteSimulation)


@pytest.mark.release
@pytest.mark.parametrize("seed", seeds(DEFAULT_ENCRYPTION_SEEDS))
def test_cluster_with_encryption_keeps_all_rules_and_settles(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__} -k encryption")
    run_once(seed, EncryptionSimulation)


@pytest.mark.release
@pytest.mark.parametrize("seed", seeds(DEFAULT_ENCRYPTION_SEEDS))
def test_cluster_with_a_conversion_keeps_all_rules_and_settles(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__} -k conversion")
    run_once(seed, ConversionSimulation)


@pytest.mark.release
@pytest.mark.parametrize("seed", seeds(DEFAULT_NATIVE_SEEDS))
def test_cluster_with_native_nodes_keeps_all_rules_and_settles(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__} -k native")
    run_once(seed, NativeSimulation)


def test_seed_is_repeatable() -> None:
    assert run_seed(3) == run_seed(3)
    assert run_seed(3, 60, VolumeSimulation) == run_seed(3, 60, VolumeSimulation)
    assert run_seed(3, 60, ImageSimulation) == run_seed(3, 60, ImageSimulation)


if len(seeds()) >= SEEDS_FOR_ALL_ACTIONS:

    def test_seeds_cover_every_action() -> None:
        done = sum((run_once(seed, Simulation).acts for seed in seeds()), Counter())
        print(dict(done))
        assert [act for act in ACTS if not done[act]] == []

    @pytest.mark.release
    def test_images_are_deleted_and_their_holders_replaced() -> None:
        assert {"image deleted", "holder replaced", "late holder replaced"} <= outcomes(
            ImageSimulation, DEFAULT_IMAGE_SEEDS
        )

    @pytest.mark.release
    def test_tasks_start_in_encrypted_networks_and_nodes_switch_their_keys() -> None:
        assert {"encrypted start", "switch"} <= outcomes(EncryptionSimulation, DEFAULT_ENCRYPTION_SEEDS)
        assert any(
            run_once(seed, ConversionSimulation).outcomes["converted"] for seed in seeds(DEFAULT_ENCRYPTION_SEEDS)
        )

    @pytest.mark.release
    def test_both_kinds_of_node_get_tasks() -> None:
        assert {"native task", "task for an engine"} <= outcomes(NativeSimulation, DEFAULT_NATIVE_SEEDS)

    @pytest.mark.release
    def test_canaries_end_in_each_way() -> None:
        found = outcomes(RouteSimulation, DEFAULT_ROUTE_SEEDS)
        assert {"canary promoted", "canary with errors", "canary failed", "old task replaced"} <= found

    @pytest.mark.release
    def test_volumes_are_moved_and_restored_with_failures_at_each_step() -> None:
        found = outcomes(VolumeSimulation, DEFAULT_VOLUME_SEEDS)
        print(found)
        assert {"moved", "moved by a drain", "restored", "promoted", "left behind"} <= found
        assert {"backed up by a cron schedule", "copied with a partner", "unnamed volume got a home"} <= found
        assert all(any(outcome.endswith(f" at {step.name}") for outcome in found) for step in TransferStep)
