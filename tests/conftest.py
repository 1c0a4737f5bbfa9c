"""Settings for all tests."""

import gc
import os
import random
import signal
from collections.abc import Iterator

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers

pytest_plugins = ["tests.tiers"]

_NEW_INPUTS = bool(os.environ.get("PYSWARM_TEST_RANDOM"))
"""Whether each run draws other inputs, as the suite `searches` and `scripts/test --long` do."""

# Disable Hypothesis's time limits, because tests must also pass on a slow machine.
settings.register_profile(
    "pyswarm", deadline=None, suppress_health_check=[HealthCheck.too_slow], derandomize=not _NEW_INPUTS
)
settings.load_profile("pyswarm")
if not _NEW_INPUTS:
    # Hypothesis also draws constants from the modules that are imported so far, which depend on the order of the tests.
    # It has no setting for this.
    pytest.MonkeyPatch().setattr(providers, "_get_local_constants", providers.Constants)
# Handle SIGINT even if pytest runs as a background job. Otherwise the programs that tests start would ignore SIGINT.
signal.signal(signal.SIGINT, signal.default_int_handler)
gc.set_threshold(20_000, 20, 100)  # the default of 700 objects costs the simulations a fifth of their time
gc.disable()  # until the tests are collected: imports leave little garbage


@pytest.hookimpl(tryfirst=True)
def pytest_collectstart(collector: pytest.Collector) -> None:
    _seed(collector.nodeid)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    _seed(item.nodeid)


def _seed(name: str) -> None:
    """Give the file or test the same values from the module `random` in each run."""
    if not _NEW_INPUTS:
        random.seed(name)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> None:
    """Add the logs of the lab's daemons to the report of a failed test, and stop the test's time limit.

    If the limit ended during the report, this would end the whole run.
    """
    if call.excinfo is not None:
        signal.setitimer(signal.ITIMER_REAL, 0)
        if item.get_closest_marker("lab") and os.geteuid() == 0:
            from tests.support.lab.cluster import daemon_logs

            item.add_report_section(call.when, "logs", daemon_logs())


@pytest.fixture(autouse=True, scope="module")
def _collect_garbage() -> Iterator[None]:
    """Close the descriptors of unreachable objects after each file, because full collections are rare here."""
    yield
    gc.collect()


def pytest_collection_finish() -> None:
    """Exclude the modules and the collected tests from garbage collection, which would visit them again and again."""
    gc.collect()
    gc.freeze()
    gc.enable()
