"""A pytest plugin that divides the tests into three tiers, and skips those that need root. See tests/README.md."""

import os
import shutil
from pathlib import Path

import pytest

QUICK_FOLDERS = ("tests/unit/", "tests/property/", "tests/sim/")
MARKS = {
    "lab": "needs root, for real engines or for hosts in network namespaces",
    "root": "needs root for another reason",
    "programs": "needs the named programs, which a minimal Linux system lacks",
    "slow": "takes too long for the quick tier",
    "nightly": "takes too long for the merge tier",
}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tier", choices=("quick", "merge", "nightly"), help="run only the tests of this tier")
    parser.addoption("--quick", dest="tier", action="store_const", const="quick", help="the same as --tier=quick")


def pytest_configure(config: pytest.Config) -> None:
    for name, meaning in MARKS.items():
        config.addinivalue_line("markers", f"{name}: {meaning}")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not import files that cannot contain a quick test."""
    if config.getoption("tier") == "quick" and collection_path.is_file():
        return not collection_path.relative_to(config.rootpath).as_posix().startswith(QUICK_FOLDERS) or None
    return None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if tier := config.getoption("tier"):
        # The other tiers are not reported as deselected, which would fail the run in CI.
        items[:] = [item for item in items if _tier(item) == tier]


def pytest_runtest_setup(item: pytest.Item) -> None:
    if os.geteuid() != 0 and (item.get_closest_marker("root") or item.get_closest_marker("lab")):
        pytest.skip("needs root")
    missing = [name for mark in item.iter_markers("programs") for name in mark.args if not shutil.which(name)]
    if missing:
        pytest.skip(f"needs {', '.join(missing)}: run scripts/setup --dev as root")


def _tier(item: pytest.Item) -> str:
    marks = {mark.name for mark in item.iter_markers()} & MARKS.keys()
    if "nightly" in marks:
        return "nightly"
    return "quick" if item.nodeid.startswith(QUICK_FOLDERS) and not marks else "merge"
