"""The router's tests with the HAProxy of newer systems."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.lab.newer_haproxy import RELEASES, haproxy_folder

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

TESTS = ("tests/unit/worker/router", "tests/property/test_router_config.py")


@pytest.mark.parametrize("version", RELEASES)
def test_router_works_with_haproxy(version: str, tmp_path: Path) -> None:
    variables = os.environ | {"PATH": f"{haproxy_folder(version)}:{os.environ['PATH']}"}
    assert f"version {version}." in subprocess.check_output(["haproxy", "-v"], env=variables, text=True)
    command = [sys.executable, "-m", "pytest", "-q", f"--basetemp={tmp_path}/t", *TESTS]
    done = subprocess.run(command, cwd=Path(__file__).parents[3], env=variables, stdout=-1, text=True, check=False)
    assert done.returncode == 0, done.stdout
    assert "skipped" not in done.stdout
