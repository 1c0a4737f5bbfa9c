"""A pytest plugin that selects a tier or a suite of tests, and skips those that need root."""

import os
import shutil
from pathlib import Path

import pytest

from tests.suites import SUITES, is_in_suite

QUICK_FOLDERS = ("tests/unit/", "tests/property/", "tests/sim/")
API_PATHS = (
    "tests/api/gateway/",
    "tests/api/identity/test_audit.py",
    "tests/api/commands/test_team.py",
    "tests/api/commands/test_routes.py",
    "tests/api/commands/test_volumes.py",
    "tests/api/http/test_http.py",
    "tests/api/http/test_release_api.py",
    "tests/api/stacks/test_plan.py",
    "tests/api/stacks/test_release_commands.py",
)
"""The API tests of `scripts/test`: authorization, and what a deployment uses."""
CLUSTER_FILE = "tests/e2e/test_application.py"
PATHS = {"quick": QUICK_FOLDERS, "api": API_PATHS, "cluster": (CLUSTER_FILE,)}
TIERS = (*PATHS, "merge", "nightly")
MARKS = {
    "lab": "needs root, for real engines or for hosts in network namespaces",
    "root": "needs root for another reason",
    "programs": "needs the named programs, which a minimal Linux system lacks",
    "slow": "takes too long for the quick and api tiers",
    "release": "is a main case that takes too long for the merge tier",
    "nightly": "is a side case that takes too long for the merge tier",
    "alone": "is a nightly test that needs two cores for itself",
}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tier", choices=TIERS, help="run only the tests of this tier")
    parser.addoption("--suite", choices=SUITES, help="run only the tests of this suite")
    parser.addoption("--quick", dest="tier", action="store_const", const="quick", help="the same as --tier=quick")


def pytest_configure(config: pytest.Config) -> None:
    for name, meaning in MARKS.items():
        config.addinivalue_line("markers", f"{name}: {meaning}")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not import the files of other tiers, whose libraries may be missing."""
    paths = PATHS.get(config.getoption("tier"))
    if paths is None or not collection_path.is_file():
        return None
    file = collection_path.relative_to(config.rootpath).as_posix()
    return None if file.startswith(paths) else True


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    # The other tests are not reported as deselected, which would fail the run in CI.
    if tier := config.getoption("tier"):
        items[:] = [item for item in items if _tier(item) == tier]
    if suite := config.getoption("suite"):
        items[:] = [item for item in items if is_in_suite(suite, item.nodeid, _marks(item))]


def pytest_runtest_setup(item: pytest.Item) -> None:
    if os.geteuid() != 0 and (item.get_closest_marker("root") or item.get_closest_marker("lab")):
        pytest.skip("needs root")
    missing = [name for mark in item.iter_markers("programs") for name in mark.args if not shutil.which(name)]
    if missing:
        pytest.skip(f"needs {', '.join(missing)}: run scripts/setup --dev as root")


def _marks(item: pytest.Item) -> set[str]:
    marks = {mark.name for mark in item.iter_markers()}
    if getattr(getattr(item, "obj", None), "is_hypothesis_test", False):
        marks.add("hypothesis")  # its plugin adds this mark too late
    return marks


def _tier(item: pytest.Item) -> str:
    marks = _marks(item) & MARKS.keys()
    if marks & {"release", "nightly", "alone"}:
        return "nightly"
    if item.nodeid.startswith(CLUSTER_FILE):
        return "cluster"
    if marks or "docker" in getattr(item, "fixturenames", ()):  # this fixture runs the docker command
        return "merge"
    if item.nodeid.startswith(QUICK_FOLDERS):
        return "quick"
    if item.nodeid.startswith(API_PATHS):
        return "api"
    return "merge"
