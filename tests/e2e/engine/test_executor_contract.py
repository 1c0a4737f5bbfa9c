"""Both executors pass the same cases, which are in tests/support/contract/cases.py."""

from functools import cache

import pytest

from pyswarm.daemon.config import EXECUTORS
from tests.support.contract.sandbox import NAMES, PURE_CGROUPS, SECONDS, Results, results_of
from tests.support.contract.views import differences

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(SECONDS)]


@cache
def run(executor: str) -> Results:
    return results_of(executor, PURE_CGROUPS, seeds=range(8))


@pytest.fixture(scope="module", params=EXECUTORS)
def results(request: pytest.FixtureRequest) -> dict[str, str]:
    return run(request.param).failures


@pytest.mark.parametrize("name", NAMES)
def test_executor_passes_the_case(results: dict[str, str], name: str) -> None:
    assert not results[name], results[name]


def test_generated_tasks_see_the_same_on_both_executors() -> None:
    assert any("uid=" in view for view in run("docker").views.values())
    reports = differences(run("docker").views, run("native").views)
    assert not reports, "\n".join(reports)
