"""A single server from `init --ssh` during updates of its system."""

import pytest

from pyswarm.tools.dev.image import built_from_busybox
from tests.support.lab.cluster import SERVE, fetch
from tests.support.system.debian_machine import DebianMachine
from tests.support.system.new_machines import Machines, laptop, machines, python_of
from tests.support.system.ssh import Laptop
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(3600)]

__all__ = ["laptop", "machines"]
WEB = ("--name=web", "--publish=8080:80", "--stop-grace-period=1s", "--no-resolve-image", "app", "sh", "-c", SERVE)
REPLACE_LIBRARY = 'library=$(echo /usr/lib/*/libstdc++.so.6.*); cp "$library" /new; mv /new "$library"'


def daemon_pid(machine: DebianMachine) -> str:
    return machine.run("systemctl", "show", "--property=MainPID", "pyswarm").stdout


def test_needrestart_does_not_restart_the_daemon(machines: Machines, laptop: Laptop) -> None:
    m1 = machines.new("m1", offers=["needrestart"])
    laptop.pyswarm("init", "--ssh", "root@m1")
    m1.run("apt-get", "install", "-y", "needrestart")
    pid = daemon_pid(m1)
    m1.run("sh", "-ec", REPLACE_LIBRARY)
    m1.run("needrestart", "-l", "-r", "a")
    assert daemon_pid(m1) == pid

    m1.run("rm", "/etc/needrestart/conf.d/pyswarm.conf")
    m1.run("needrestart", "-l", "-r", "a")
    assert daemon_pid(m1) != pid, "without the exemption, this update restarts the daemon"


def test_single_server_runs_on_after_an_upgrade_to_debian_13(machines: Machines, laptop: Laptop) -> None:
    m1 = machines.new("m1")
    if python_of(m1.disk) != "3.11":
        pytest.skip("needs Debian 12")
    m1.run("docker", "import", "-", "app", input=built_from_busybox())
    laptop.pyswarm("init", "--ssh", "root@m1", "--autolock")
    laptop.pyswarm("service", "create", *WEB)
    key = laptop.pyswarm("unlock-key", "-q").stdout

    machines.upgrade_to_debian_13("m1")
    machines.reboot("m1")
    wait_for("the daemon takes the key", lambda: laptop.run("-H", "ssh://root@m1", "unlock", stdin=key).exit == 0)
    wait_for("the service responds", lambda: fetch(machines.addresses["m1"], 8080))
