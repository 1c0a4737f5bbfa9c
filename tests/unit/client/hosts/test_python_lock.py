"""The lock of the nodes' interpreter."""

import pytest

from pyswarm.client.archive.interpreter import PLATFORMS, PYTHON, locked_files
from scripts.lock_python import outdated
from tests.support.checkout import ROOT


@pytest.mark.parametrize("architecture", PLATFORMS)
def test_nodes_get_the_python_of_the_tests(architecture: str) -> None:
    assert (ROOT / ".python-version").read_text().strip() == PYTHON
    assert any(name.startswith(f"python-{PYTHON}.") for name in locked_files(architecture))


def test_audit_reports_newer_versions_but_no_new_builds() -> None:
    locked = ["openssl-3.6.9-h1_0.conda", "python-3.15.1-h1_100_cp315.conda"]
    latest = ["openssl-3.6.10-h1_0.conda", "python-3.15.1-h2_101_cp315.conda"]
    assert outdated(locked, latest) == ["openssl 3.6.9 has the successor 3.6.10"]
