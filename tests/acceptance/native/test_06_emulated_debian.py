"""A native node on Debian's kernel, with systemd, cgroup v2, crun and AppArmor. It also shows points 1 and 4."""

import compileall
import subprocess
import sys
from pathlib import Path

from tests.support.qemu import run_in_qemu

_PACKAGES = ("core", "identity", "ingress", "manager", "proto", "pyswarm", "raft", "worker", "tests/support")


def test_06_tasks_are_confined_or_fail(tmp_path: Path) -> None:
    for package in _PACKAGES:  # the guest is slow
        compileall.compile_dir(package, quiet=1)
    subprocess.run(["apt-get", "-qq", "download", "apparmor"], cwd=tmp_path, check=True)
    (package,) = tmp_path.glob("*.deb")
    command = [sys.executable, "-m", "tests.support.emulated_node", str(package)]
    run_in_qemu(command, timeout=1700, slow_clock=True, systemd=True)
