"""The tests of test_tunnel.py with the WireGuard of Debian's kernel."""

from pathlib import Path

import pytest

from tests.support.system.qemu import emulated, run_tests_in_qemu

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]


@emulated
def test_tunnel_works_with_the_wireguard_of_the_kernel() -> None:
    output = run_tests_in_qemu(Path(__file__).with_name("test_tunnel.py"), ("br_netfilter", "wireguard"), timeout=1500)
    assert "the tunnels use the kernel" in output
