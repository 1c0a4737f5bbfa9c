"""`status`, messages and the cluster's backups under random faults. `CLUSTER_SEEDS` selects the seeds."""

import os
from collections import Counter
from collections.abc import Iterator
from functools import cache

import pytest

from manager.state.backup import write_copy
from manager.state.store import Store
from tests.support.cluster_sim.run import run_seed, seeds
from tests.support.cluster_sim.unattended_run import UnattendedSimulation, UnattendedVolumeSimulation

pytestmark = pytest.mark.release
SEEDS = {UnattendedSimulation: seeds("0-9"), UnattendedVolumeSimulation: seeds("0-2")}


@cache
def outcomes_of(seed: int, kind: type[UnattendedSimulation]) -> Counter[str]:
    """Run a seed, or return its earlier result: the test of the coverage needs all runs."""
    return run_seed(seed, kind=kind).outcomes


@pytest.mark.parametrize("seed", SEEDS[UnattendedSimulation])
def test_status_messages_and_backups_keep_their_rules(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__} -k their_rules")
    outcomes_of(seed, UnattendedSimulation)


@pytest.mark.parametrize("seed", SEEDS[UnattendedVolumeSimulation])
def test_status_messages_and_backups_are_right_with_volumes(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__} -k volumes")
    outcomes_of(seed, UnattendedVolumeSimulation)


def _late_copy(store: Store, passphrase: str) -> Iterator[bytes]:
    yield from write_copy(store, passphrase)


@pytest.mark.parametrize(
    ("target", "faulty", "complaint"),
    [
        ("manager.notifications.damping.URGENT_DELAY", 10**15, "has no message that"),
        ("manager.notifications.damping.Damping.has_ended", lambda *_, now: False, "the receiver knows of"),
        ("manager.notifications.damping.Damping.has_ended", lambda *_, now: True, "is still down"),
        ("manager.diagnosis.cluster.of_nodes", lambda *_: (), "status is wrong about whether"),
        ("manager.diagnosis.status.of_service", lambda *_: [], "status gives no reason"),
        ("tests.support.cluster_sim.backup_rules.write_copy", _late_copy, "the backup differs"),
    ],
    ids=["no message", "no all-clear", "early all-clear", "no node", "no service", "late backup"],
)
@pytest.mark.nightly
def test_rules_detect_a_fault(monkeypatch: pytest.MonkeyPatch, target: str, faulty: object, complaint: str) -> None:
    monkeypatch.setattr(target, faulty)
    with pytest.raises(AssertionError, match=complaint):  # noqa: PT012 - not each seed meets the fault
        for seed in range(10):
            run_seed(seed, kind=UnattendedSimulation)


if "CLUSTER_SEEDS" not in os.environ:

    def test_seeds_give_each_rule_something_to_check() -> None:
        found = sum((outcomes_of(seed, kind) for kind in SEEDS for seed in SEEDS[kind]), Counter())
        print(dict(found))
        of_status = {"missing replicas", "often silent", "rebalance advised"}
        of_messages = {"lost node reported", "Resolved: service", "failed delivery", "new leader with open problems"}
        of_backups = {"change during a backup", "restored service"}
        assert of_status | of_messages | of_backups <= set(found)
