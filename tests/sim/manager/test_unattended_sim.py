"""`status`, messages and the cluster's backups under random faults. `CLUSTER_SEEDS` selects the seeds."""

import os
from collections import Counter

import pytest

from tests.sim.manager.test_cluster_sim import seeds
from tests.support.cluster_sim.run import run_seed
from tests.support.cluster_sim.unattended_run import UnattendedSimulation, UnattendedVolumeSimulation

pytestmark = pytest.mark.slow
OUTCOMES: Counter[str] = Counter()


@pytest.mark.parametrize("seed", seeds("0-9"))
def test_status_messages_and_backups_keep_their_rules(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__} -k their_rules")
    OUTCOMES.update(run_seed(seed, kind=UnattendedSimulation).outcomes)


@pytest.mark.parametrize("seed", seeds("0-2"))
def test_status_messages_and_backups_are_right_with_volumes(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__} -k volumes")
    OUTCOMES.update(run_seed(seed, kind=UnattendedVolumeSimulation).outcomes)


if "CLUSTER_SEEDS" not in os.environ:

    def test_seeds_give_each_rule_something_to_check() -> None:
        print(dict(OUTCOMES))
        of_status = {"missing replicas", "often silent", "rebalance advised"}
        of_messages = {"lost node reported", "Resolved: service", "failed delivery", "new leader with open problems"}
        of_backups = {"change during a backup", "restored service"}
        assert of_status | of_messages | of_backups <= set(+OUTCOMES)
