"""A native node under systemd: a restart of the unit keeps the containers, and a shutdown of the host stops them."""

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyswarm.client.archive.build import INSTALL_SCRIPT, own_archive
from pyswarm.tools.dev.image import FULL_NAME, built_from_busybox
from tests.support.system.debian_machine import ADDRESS, DebianMachine
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]
PROJECT = Path(__file__).parents[3]
IMPORT = f"""
import pathlib, subprocess, pyswarm_orchestrator
from worker.executor.native.images.podman import podman_command
podman = podman_command(pathlib.Path("/var/lib/pyswarm/native/images"))
subprocess.run([*podman, "import", "-", "{FULL_NAME}"], check=True)
"""


def copy_programs(disk: Path, *programs: str) -> None:
    """Copy this machine's programs with their libraries, because the other machine has no network."""
    libraries = re.findall(r"=> (/\S+)", subprocess.check_output(["ldd", *programs], text=True))
    for source in map(Path, (*programs, *libraries, "/etc/containers/policy.json")):
        target = disk / source.parent.resolve().relative_to("/") / source.name
        if not os.path.lexists(target):
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(source, target)


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[DebianMachine]:
    """Yield a machine with this tree's archive and unit. The Debian package would also need its programs from apt."""
    machine = DebianMachine(tmp_path / "disk")
    machine.install_system()
    architecture = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
    (machine.disk / "root/archive.tar.gz").write_bytes(own_archive(architecture))
    copy_programs(machine.disk, "/usr/bin/conmon", "/usr/bin/crun", "/usr/bin/podman")
    command = machine.disk / "usr/local/bin/pyswarm"
    command.write_text('#!/bin/sh\nPYSWARM_EXECUTOR=native exec /opt/pyswarm/bin/pyswarm "$@"\n')
    command.chmod(0o755)
    unit = (PROJECT / "pyswarm/daemon/pyswarm.service").read_text()
    (machine.disk / "etc/systemd/system/pyswarm.service").write_text(unit)
    try:
        machine.boot()
        machine.run("sh", "-c", INSTALL_SCRIPT.read_text(), "install.sh", "/root/archive.tar.gz", "/opt/pyswarm")
        yield machine
    finally:
        machine.poweroff()


def test_containers_outlive_the_unit_and_get_their_stop_signal_at_a_shutdown(machine: DebianMachine) -> None:
    def pyswarm(*arguments: str) -> str:
        return machine.run("/usr/local/bin/pyswarm", *arguments, check=False).stdout

    def tasks() -> str:
        return pyswarm("service", "ps", "--no-trunc", "--format={{.CurrentState}} {{.Error}}", "db")

    machine.run("groupadd", "pyswarm")
    machine.run("/opt/pyswarm/current/bin/python3", "-c", IMPORT, input=built_from_busybox())
    machine.run("systemctl", "enable", "--now", "pyswarm")
    machine.run("/usr/local/bin/pyswarm", "init", "--advertise-addr", ADDRESS)
    script = "trap 'sleep 1; echo stop >> /out/log; exit 5' USR1; echo start >> /out/log; while :; do sleep 0.2; done"
    flags = ("--detach", "--name=db", "--stop-signal=USR1", "--mount=type=bind,source=/srv,target=/out")
    pyswarm("service", "create", *flags, "--restart-delay=0s", "busybox", "sh", "-c", script)
    wait_for("the task runs", lambda: tasks().startswith("Running"))
    log = machine.disk / "srv/log"

    machine.run("systemctl", "restart", "pyswarm")
    wait_for("the task still runs", lambda: tasks().startswith("Running"))
    assert log.read_text() == "start\n"

    machine.run("systemctl", "poweroff", check=False)
    wait_for("the container has stopped", lambda: log.read_text() == "start\nstop\n")
    wait_for("the machine is off", lambda: machine.run("true", check=False).returncode)
    machine.poweroff()
    (machine.disk / "old").rmdir()  # each boot creates it
    machine.boot()
    wait_for("the task is replaced", lambda: log.read_text() == "start\nstop\nstart\n")
    assert "task: non-zero exit (5): its host lost power or was restarted" in tasks()
