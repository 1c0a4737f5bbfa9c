"""Labs, which are sets of simulated hosts on one machine."""

import os
import signal
import subprocess
from ipaddress import IPv4Network

import pytest

from pyswarm.tools.dev import lab
from pyswarm.tools.dev.cgroups import HostCgroup
from pyswarm.tools.dev.lab import Lab, LabConfig
from pyswarm.tools.dev.shell import LabError


def test_environment_variables_configure_a_second_lab(monkeypatch):
    monkeypatch.setenv("PYSWARM_DEV_NAME", "second")
    monkeypatch.setenv("PYSWARM_DEV_SUBNET", "10.213.88.0/24")
    config = LabConfig.from_environment()
    assert (config.name, str(config.subnet)) == ("second", "10.213.88.0/24")


@pytest.mark.parametrize("subnet", ["", "foo", "10.213.88.1/24", "10.213.88.0/30", "fd00::/64"])
def test_invalid_or_small_subnet_is_refused(monkeypatch, subnet):
    monkeypatch.setenv("PYSWARM_DEV_SUBNET", subnet)
    with pytest.raises(LabError, match=r"PYSWARM_DEV_SUBNET is '.*': use a network like 10\.213\.77\.0/24"):
        LabConfig.from_environment()


@pytest.mark.parametrize(("enabled", "missing"), [("Y\n", ["apparmor"]), ("N\n", [])])
def test_apparmor_is_required_if_the_kernel_enables_it(tmp_path, monkeypatch, enabled, missing):
    for tool in ("dockerd", "ip", "nsenter", "unshare", "docker", "wireguard-go"):
        (tmp_path / tool).touch(mode=0o755)
    (tmp_path / "enabled").write_text(enabled)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(lab.apparmor, "_ENABLED", tmp_path / "enabled")
    assert lab.missing_packages() == missing


@pytest.mark.root
def test_hosts_are_removed_after_an_interruption(tmp_path):
    root = tmp_path / "lab"
    root.mkdir()
    (root / "hosts.json").write_text('[["m1", "10.213.7.11"]]')  # the folder of m1 does not exist
    name = f"pshalf{os.getpid()}"  # other test runs on this machine must not share the cgroup
    cgroup = HostCgroup(name, "m1")
    cgroup.create()
    process = subprocess.Popen(["sleep", "1000"])
    try:
        for members in cgroup.members():
            members.write_text(str(process.pid))
        Lab(LabConfig(name, root, IPv4Network("10.213.7.0/24"))).down()
        assert process.wait(60) == -signal.SIGKILL
        assert not any(members.exists() for members in cgroup.members())
        assert not root.exists()
    finally:
        process.kill()
        process.wait()
        cgroup.remove()
