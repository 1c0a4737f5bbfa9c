"""Tests the demo, which creates a cluster of five hosts and sends requests to it."""

import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyswarm.tools.dev import Lab, LabError
from tests.support.lab.cluster import NUMBER
from tests.support.lab.images import EXAMPLES
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(300)]
NAME = f"psdem{NUMBER}"
DEMO = [sys.executable, "-m", "pyswarm.tools.dev.demo", str(EXAMPLES / "hello")]


@pytest.fixture
def environment(tmp_path: Path) -> Iterator[dict[str, str]]:
    """Return the environment for a separate lab, which is removed at the end."""
    variables = {
        **os.environ,
        "PYSWARM_DEV_NAME": NAME,
        "PYSWARM_DEV_ROOT": str(tmp_path / "hosts"),
        "PYSWARM_DEV_SUBNET": f"10.214.{NUMBER}.0/24",
    }
    yield variables
    subprocess.run([sys.executable, "-m", "pyswarm", "dev", "down"], env=variables, check=True)


def remaining_hosts() -> list[str]:
    return [name for name in os.listdir("/run/netns") if name.startswith(f"{NAME}-")]


def test_demo_replaces_earlier_hosts_and_survives_a_broken_release(environment: dict[str, str]) -> None:
    earlier = ["up", "--managers", "1", "--workers", "0"]
    subprocess.run([sys.executable, "-m", "pyswarm", "dev", *earlier], env=environment, check=True, capture_output=True)
    done = subprocess.run(DEMO, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    output = done.stdout + done.stderr
    assert output.count("answered with") == 10
    assert output.count("answered with <h1>Hello from pyswarm</h1>") == 5
    assert "Release 2 was reverted: release 1 serves" in output
    assert re.search(r"demo: 0 of [1-9]\d+ requests failed", output)
    assert "registry" not in output
    assert "to take it down" in done.stderr
    status = subprocess.run(
        [sys.executable, "-m", "pyswarm", "dev", "status"], env=environment, capture_output=True, text=True, check=True
    )
    assert status.stdout.count('"up": true') == 5


def test_interrupted_demo_removes_its_hosts(environment: dict[str, str]) -> None:
    with subprocess.Popen(DEMO, env=environment, stderr=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True) as demo:
        assert demo.stderr is not None
        for line in demo.stderr:
            if "loading busybox" in line:
                break
        demo.send_signal(signal.SIGTERM)
        output = demo.stderr.read()
        assert demo.wait() == 130, output
    assert "interrupted" in output
    wait_for("all network namespaces are removed", lambda: not remaining_hosts())
    assert not Path(environment["PYSWARM_DEV_ROOT"]).exists()


def test_lab_requires_the_root_user(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    with pytest.raises(LabError, match="run this as root"):
        Lab()
