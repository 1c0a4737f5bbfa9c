"""The volume of the guide for uploads, on real NFS."""

from pathlib import Path

import pytest

from tests.support.system.apt import install
from tests.support.system.qemu import emulated, run_tests_in_qemu

pytestmark = [pytest.mark.lab, pytest.mark.alone]


@emulated
def test_nodes_outlast_a_file_server_that_comes_late_or_hangs() -> None:
    install("exportfs", "nfs-kernel-server")
    tests = Path(__file__).with_name("file_server_faults.py")
    run_tests_in_qemu(tests, ("br_netfilter", "nfsd", "nfsv4"), timeout=3400, slow_clock=True)
