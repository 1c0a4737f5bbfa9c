"""The tests of test_tunnel.py with the WireGuard of Debian's kernel."""

import sys
from pathlib import Path

from tests.support.qemu import run_in_qemu

TESTS = Path(__file__).with_name("test_tunnel.py")
_PYTEST = (
    "modprobe -a br_netfilter wireguard && PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 "
    '"$0" -m pytest -c /dev/null --rootdir=. --noconftest -p no:cacheprovider -x -s -q "$1"'
)
"""The project's plugins and settings would take most of the time."""


def test_10_tunnel_works_with_the_wireguard_of_the_kernel() -> None:
    output = run_in_qemu(["sh", "-c", _PYTEST, sys.executable, str(TESTS)], timeout=1500)
    print(output)
    assert "the tunnels use the kernel" in output
