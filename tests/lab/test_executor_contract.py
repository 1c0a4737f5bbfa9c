"""Both executors pass the same cases, which are in tests/support/contract/cases.py."""

import pytest

from pyswarm.daemon.config import EXECUTORS
from tests.support.contract.sandbox import NAMES, PURE_CGROUPS, SECONDS, failures

pytestmark = [pytest.mark.lab, pytest.mark.timeout(SECONDS)]


@pytest.fixture(scope="module", params=EXECUTORS)
def results(request: pytest.FixtureRequest) -> dict[str, str]:
    return failures(request.param, PURE_CGROUPS)


@pytest.mark.parametrize("name", NAMES)
def test_executor_passes_the_case(results: dict[str, str], name: str) -> None:
    assert not results[name], results[name]
