"""A pytest plugin that divides the tests into the quick ones and the others, and skips those that need root.

A test is quick if it is in one of FOLDERS and has none of MARKS.
"""

import os
import shutil
from pathlib import Path

import pytest

FOLDERS = ("tests/unit/", "tests/property/", "tests/sim/")
MARKS = {
    "lab": "needs root, for real engines or for hosts in network namespaces",
    "root": "needs root for another reason",
    "programs": "needs the named programs, which a minimal Linux system lacks",
    "slow": "takes too long for the quick tests",
}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--quick", dest="quick", action="store_const", const=True, help="run only the quick tests")
    parser.addoption("--not-quick", dest="quick", action="store_const", const=False, help="run only the other tests")


def pytest_configure(config: pytest.Config) -> None:
    for name, meaning in MARKS.items():
        config.addinivalue_line("markers", f"{name}: {meaning}")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not import files that cannot contain a quick test."""
    if config.getoption("quick") and collection_path.is_file():
        return not collection_path.relative_to(config.rootpath).as_posix().startswith(FOLDERS) or None
    return None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    quick = config.getoption("quick")
    if quick is not None:
        # The other half is not reported as deselected, which would fail the run in CI.
        items[:] = [item for item in items if _is_quick(item) == quick]


def pytest_runtest_setup(item: pytest.Item) -> None:
    if os.geteuid() != 0 and (item.get_closest_marker("root") or item.get_closest_marker("lab")):
        pytest.skip("needs root")
    missing = [name for mark in item.iter_markers("programs") for name in mark.args if not shutil.which(name)]
    if missing:
        pytest.skip(f"needs {', '.join(missing)}: run scripts/setup --dev as root")


def _is_quick(item: pytest.Item) -> bool:
    return item.nodeid.startswith(FOLDERS) and not any(mark.name in MARKS for mark in item.iter_markers())
