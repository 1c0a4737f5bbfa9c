"""A native node on Debian's kernel, with systemd, cgroup v2, crun and AppArmor."""

import compileall
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.system.debian_13 import debian_13_apt
from tests.support.system.qemu import emulated, run_in_qemu

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

_PACKAGES = ("core", "identity", "ingress", "manager", "proto", "pyswarm", "raft", "worker", "tests/support")
_CONTRACT = """
dpkg-deb --fsys-tarfile "$1" | tar -x --keep-directory-symlink -C /
export TMPDIR=/var/lib/containers  # it also hides podman's cache; overlayfs cannot write to the guest's root
mkdir -p $TMPDIR && mount -t tmpfs tmpfs $TMPDIR
"$0" -c 'from tests.support.contract.sandbox import failures; exit("".join(failures("native").values()) or None)'
grep pyswarm-default /sys/kernel/security/apparmor/profiles
"""


@pytest.fixture(autouse=True)
def compiled_modules() -> None:
    for package in _PACKAGES:  # the guest is slow
        compileall.compile_dir(package, quiet=1)


@pytest.fixture
def apparmor(tmp_path: Path) -> str:
    """Return the path of Debian's package."""
    subprocess.run(["apt-get", "-qq", "download", "apparmor"], cwd=tmp_path, check=True)
    return str(next(tmp_path.glob("*.deb")))


@emulated
def test_tasks_are_confined_or_fail(apparmor: str) -> None:
    command = [sys.executable, "-m", "tests.support.processes.emulated_node", apparmor]
    run_in_qemu(command, timeout=1700, slow_clock=True, systemd=True)


@emulated
def test_daemon_relay_and_router_outlive_tasks_that_take_all_memory_or_process_ids(apparmor: str) -> None:
    command = [sys.executable, "-m", "tests.support.processes.emulated_hungry_tasks", apparmor]
    run_in_qemu(command, timeout=1700, memory=768, slow_clock=True, systemd=True)


@emulated
def test_real_steps_of_the_clock_stop_no_job_and_delete_nothing(apparmor: str) -> None:
    command = [sys.executable, "-m", "tests.support.processes.emulated_clock_steps", apparmor]
    run_in_qemu(command, timeout=3400, slow_clock=True, systemd=True)


@emulated
def test_contract_holds_with_crun_on_cgroup_v2(apparmor: str) -> None:
    run_in_qemu(["sh", "-ec", _CONTRACT, sys.executable, apparmor], timeout=1700, slow_clock=True, systemd=True)


@emulated
def test_task_with_no_new_privileges_signals_its_processes_under_apparmor_4(tmp_path: Path) -> None:
    packages = ("apparmor", "crun", "runc", "libc6", "libseccomp2")
    subprocess.run([*debian_13_apt(tmp_path), "download", *packages], cwd=tmp_path, check=True)
    for package in tmp_path.glob("*.deb"):
        subprocess.run(["dpkg-deb", "-x", package, tmp_path / "root"], check=True)
    command = [sys.executable, "-m", "tests.support.processes.emulated_newer_crun", str(tmp_path / "root")]
    run_in_qemu(command, timeout=1700, slow_clock=True, systemd=True)
