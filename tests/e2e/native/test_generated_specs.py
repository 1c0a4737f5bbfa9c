"""Generated specs give the same container on both executors. `PYSWARM_TEST_SPECS` sets their number."""

import os

import pytest

from tests.support.contract.sandbox import PURE_CGROUPS, results_of
from tests.support.contract.views import differences

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

SEEDS = range(8, 8 + int(os.environ.get("PYSWARM_TEST_SPECS", "100")))


@pytest.mark.lab
@pytest.mark.timeout(120 + 6 * len(SEEDS))
def test_tasks_see_the_same_mounts_modes_owners_and_limits() -> None:
    engine, native = (results_of(kind, PURE_CGROUPS, SEEDS, with_cases=False).views for kind in ("docker", "native"))
    assert sum("uid=" in view for view in engine.values()) > 0.9 * len(SEEDS)
    reports = differences(engine, native)
    assert not reports, "\n".join(reports)
