"""Autoscaled services in simulated clusters with failures. `CLUSTER_SEEDS` selects the seeds."""

from collections import Counter

import pytest

from manager.transactions import services
from manager.workloads.autoscaler import decision
from tests.support.cluster_sim.autoscale_run import AutoscaleSimulation
from tests.support.cluster_sim.run import run_seed, seeds

pytestmark = pytest.mark.slow
SECONDS = 400


def test_cluster_with_autoscaling_keeps_all_rules_and_settles() -> None:
    outcomes: Counter[str] = Counter()
    for seed in seeds("0-3"):
        print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__}")
        outcomes += run_seed(seed, SECONDS, AutoscaleSimulation).outcomes
    print(dict(outcomes))
    assert outcomes.keys() >= {"grown", "shrunk", "count kept"}


@pytest.mark.parametrize(
    ("owner", "name", "broken", "message"),
    [
        (services, "with_kept_replicas", lambda spec, current: spec, "has lost its count|has left its range"),
        (decision.Window, "highest", property(lambda window: window.latest), "shrinks too early"),
    ],
)
def test_broken_rule_is_detected(
    monkeypatch: pytest.MonkeyPatch, owner: object, name: str, broken: object, message: str
) -> None:
    monkeypatch.setattr(owner, name, broken)
    with pytest.raises(AssertionError, match=message):
        [run_seed(seed, SECONDS, AutoscaleSimulation) for seed in range(10)]
