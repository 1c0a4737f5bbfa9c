"""Clusters with cron jobs, in simulated time. `CLUSTER_SEEDS` selects the seeds."""

import pytest

from core.model import CronResult
from manager.workloads import cron
from tests.support.cluster_sim.cron_run import CronSimulation
from tests.support.cluster_sim.run import seeds

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", seeds("0-4"))
def test_no_time_starts_twice(seed: int) -> None:
    print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__}")
    CronSimulation(seed).run()


def test_the_simulation_has_all_results() -> None:
    assert set(CronSimulation(0).run()) == set(CronResult) - {CronResult.STOPPED}  # its jobs are in no stack


def test_simulation_notices_a_time_that_starts_twice(monkeypatch: pytest.MonkeyPatch) -> None:
    start = cron.with_new_run
    monkeypatch.setattr(cron, "with_new_run", lambda job, due, now: start(job, due - due % (60 * 10**9), now))
    with pytest.raises(AssertionError, match="starts twice"):
        CronSimulation(0).run()
