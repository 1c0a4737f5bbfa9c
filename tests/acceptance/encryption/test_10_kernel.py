"""The tests of test_tunnel.py with the WireGuard of Debian's kernel."""

import subprocess
import sys
from pathlib import Path

from tests.support.qemu import run_in_qemu

TESTS = Path(__file__).with_name("test_tunnel.py")
_PYTEST = (
    "PYTHONDONTWRITEBYTECODE= PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 "
    '"$0" -m pytest -c /dev/null --rootdir=. --noconftest -p no:cacheprovider --color=no --durations=20 -x -s -v "$1"'
)
"""The project's plugins and settings would take most of the time."""


def test_10_tunnel_works_with_the_wireguard_of_the_kernel() -> None:
    # Compile all modules here, because the guest is slow and cannot store the results.
    subprocess.run(["sh", "-c", f"{_PYTEST} --collect-only", sys.executable, TESTS], check=True, capture_output=True)
    script = f"modprobe -a br_netfilter wireguard && {_PYTEST}"
    output = run_in_qemu(["sh", "-c", script, sys.executable, str(TESTS)], timeout=1500)
    assert "the tunnels use the kernel" in output
