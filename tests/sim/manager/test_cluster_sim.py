"""Whole clusters in simulated time. They must keep the rules in tests/support/cluster_sim during two minutes of random
failures, and must settle afterwards.

`CLUSTER_SEEDS=17,18` or `CLUSTER_SEEDS=0-999` selects the seeds, also of the runs with volumes, images, routes,
encryption and native nodes. A failure prints its seed.
"""

from collections import Counter

import pytest

from core.model import TransferStep
from tests.support.cluster_sim.encryption_run import ConversionSimulation, EncryptionSimulation
from tests.support.cluster_sim.image_run import ImageSimulation
from tests.support.cluster_sim.native_run import NativeSimulation
from tests.support.cluster_sim.route_run import RouteSimulation
from tests.support.cluster_sim.run import ACTS, run_seed, seeds
from tests.support.cluster_sim.volume_run import VolumeSimulation

pytestmark = pytest.mark.slow
DEFAULT_VOLUME_SEEDS = "0-14"
DEFAULT_IMAGE_SEEDS = "0-9"
DEFAULT_ENCRYPTION_SEEDS = "0-5"
DEFAULT_ROUTE_SEEDS = "0-2"
DEFAULT_NATIVE_SEEDS = "0-2"
SEEDS_FOR_ALL_ACTIONS = 50
DONE: Counter[str] = Counter()
OUTCOMES: Counter[str] = Counter()


@pytest.mark.parametrize("seed", seeds())
def test_cluster_keeps_all_rules_and_settles(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__}")
    run = run_seed(seed)
    DONE.update(run.acts)
    print(f"{run.acts.total()} actions, {run.entries} log entries")


@pytest.mark.parametrize("seed", seeds(DEFAULT_VOLUME_SEEDS))
def test_cluster_with_volumes_keeps_all_rules_and_settles(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__} -k volumes")
    OUTCOMES.update(run_seed(seed, kind=VolumeSimulation).outcomes)


@pytest.mark.parametrize("seed", seeds(DEFAULT_IMAGE_SEEDS))
def test_cluster_with_images_keeps_all_rules_and_settles(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__} -k images")
    OUTCOMES.update(run_seed(seed, kind=ImageSimulation).outcomes)


@pytest.mark.parametrize("seed", seeds(DEFAULT_ROUTE_SEEDS))
def test_cluster_with_routes_keeps_all_rules_and_settles(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__} -k routes")
    OUTCOMES.update(run_seed(seed, kind=RouteSimulation).outcomes)


@pytest.mark.parametrize("seed", seeds(DEFAULT_ENCRYPTION_SEEDS))
def test_cluster_with_encryption_keeps_all_rules_and_settles(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__} -k encryption")
    OUTCOMES.update(run_seed(seed, kind=EncryptionSimulation).outcomes)


@pytest.mark.parametrize("seed", seeds(DEFAULT_ENCRYPTION_SEEDS))
def test_cluster_with_a_conversion_keeps_all_rules_and_settles(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__} -k conversion")
    OUTCOMES.update(run_seed(seed, kind=ConversionSimulation).outcomes)


@pytest.mark.parametrize("seed", seeds(DEFAULT_NATIVE_SEEDS))
def test_cluster_with_native_nodes_keeps_all_rules_and_settles(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__} -k native")
    OUTCOMES.update(run_seed(seed, kind=NativeSimulation).outcomes)


def test_seed_is_repeatable() -> None:
    assert run_seed(3) == run_seed(3)
    assert run_seed(3, 60, VolumeSimulation) == run_seed(3, 60, VolumeSimulation)
    assert run_seed(3, 60, ImageSimulation) == run_seed(3, 60, ImageSimulation)


if len(seeds()) >= SEEDS_FOR_ALL_ACTIONS:

    def test_seeds_cover_every_action() -> None:
        print(dict(DONE))
        assert [act for act in ACTS if not DONE[act]] == []

    def test_images_are_deleted_and_their_holders_replaced() -> None:
        assert {"image deleted", "holder replaced", "late holder replaced"} <= OUTCOMES.keys()

    def test_tasks_start_in_encrypted_networks_and_nodes_switch_their_keys() -> None:
        assert {"encrypted start", "switch"} <= OUTCOMES.keys()
        assert OUTCOMES["converted"]

    def test_both_kinds_of_node_get_tasks() -> None:
        assert {"native task", "task for an engine"} <= OUTCOMES.keys()

    def test_canaries_end_in_each_way() -> None:
        assert {"canary promoted", "canary with errors", "canary failed", "old task replaced"} <= OUTCOMES.keys()

    def test_volumes_are_moved_and_restored_with_failures_at_each_step() -> None:
        print(dict(OUTCOMES))
        assert {"moved", "moved by a drain", "restored", "promoted", "left behind"} <= OUTCOMES.keys()
        assert {"backed up by a cron schedule", "copied with a partner"} <= OUTCOMES.keys()
        assert all(any(outcome.endswith(f" at {step.name}") for outcome in OUTCOMES) for step in TransferStep)
