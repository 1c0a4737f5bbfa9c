"""Debian machines with systemd and SSH, whose apt uses a local folder, and the fixtures for them."""

import hashlib
import math
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from pyswarm.tools.dev.network import Switch
from tests.support.lab.cluster import CONFIG
from tests.support.system.debian_13 import debian_13_apt
from tests.support.system.debian_machine import DebianMachine
from tests.support.system.ssh import Laptop, new_key

_FOR_EVERY_NODE = (
    "apparmor",
    "ca-certificates",
    "haproxy",
    "iptables",
    "kmod",
    "libnftables1",
    "restic",
    "rsync",
    "wireguard-go",
)


class Machines:
    """New machines on one network. The laptop may log in as root and as `vagrant`, who has sudo."""

    def __init__(self, folder: Path, laptop: Laptop) -> None:
        self.switch = Switch(CONFIG.name, CONFIG.subnet)
        self.all: dict[str, DebianMachine] = {}
        self.addresses: dict[str, str] = {}
        self._folder = folder
        self._laptop = laptop

    def new(
        self,
        name: str,
        has_engine: bool = True,
        offers: Sequence[str] = ("docker.io",),
        debian_13: bool = False,
        only_sshd: bool = False,
    ) -> DebianMachine:
        """Boot a machine. Its apt `offers` these packages, and those that every node needs."""
        address = self.addresses[name] = str(CONFIG.subnet[11 + len(self.all)])
        machine = self.all[name] = DebianMachine(self._folder / name, name)
        machine.install_system(debian_13, only_sshd)
        (machine.disk / "etc/hostname").write_text(name)
        for home in ("root", "home/vagrant"):
            (machine.disk / home / ".ssh").mkdir(exist_ok=True)
            (machine.disk / home / ".ssh/authorized_keys").write_text(self._laptop.public_key)
        self._laptop.trust(name, address, new_key(machine.disk / "etc/ssh/ssh_host_ed25519_key"))
        machine.boot(self.switch.attach(name, address), for_crun=debian_13)
        if not has_engine:
            machine.run("apt-get", "purge", "-y", "docker.io", "containerd")
        apt = debian_13_apt(self._folder / f"{name}-apt") if debian_13 else ["apt-get"]
        provide_packages(machine.disk, apt, offers)
        return machine

    def reboot(self, name: str) -> None:
        """Shut the machine down, and boot it with a new network namespace."""
        self.all[name].shut_down()
        self.boot_after_shutdown(name)

    def boot_after_shutdown(self, name: str) -> None:
        """Wait until the machine has shut itself down for a reboot, and boot it."""
        self.all[name].wait_until_off()
        self.all[name].boot(self.switch.attach(name, self.addresses[name]))

    def upgrade_to_debian_13(self, name: str) -> None:
        """Upgrade all packages of a running machine, without a reboot."""
        machine = self.all[name]
        shutil.rmtree(machine.disk / "srv/debs")
        provide_packages(machine.disk, debian_13_apt(self._folder / f"{name}-apt"), ["docker-cli"], "dist-upgrade")
        machine.run("apt-get", "update")
        machine.run("apt-get", "dist-upgrade", "-y", "--no-install-recommends", "-oDpkg::Options::=--force-confold")


def provide_packages(disk: Path, apt: Sequence[str], offers: Sequence[str], action: str = "install") -> None:
    """Give a machine's apt a folder with the packages that it may need for `action`."""
    debs = disk / "srv/debs"
    (debs / "partial").mkdir(parents=True)
    options = (f"-oDir::State::status={disk}/var/lib/dpkg/status", f"-oDir::Cache::archives={debs}")
    download = ("-oDir::Cache::pkgcache=", "-oDebug::NoLocking=1", "-qqyd", "--no-install-recommends")
    packages = (*offers, *_FOR_EVERY_NODE)
    subprocess.run([*apt, action, *options, *download, *packages], check=True)
    (debs / "Packages").write_text("\n".join(map(_index_entry, debs.glob("*.deb"))))
    for source in disk.glob("etc/apt/sources.list.d/*"):
        source.write_text("")
    (disk / "etc/apt/sources.list").write_text("deb [trusted=yes] file:/srv/debs ./\n")


def provide_wheels(disk: Path, python: str, cache: Path, lock: Path) -> None:
    """Give a machine's pip a folder with the libraries in `lock`, and what builds them."""
    wheels = cache / f"wheels-{python}"
    if not wheels.exists():
        pip = (sys.executable, "-m", "pip", "download", "-q", "-d", wheels)
        subprocess.run([*pip, f"--python-version={python}", "--no-deps", "-r", lock], check=True)
        subprocess.run([*pip, "setuptools", "wheel"], check=True)
    shutil.copytree(wheels, disk / "srv/wheels", dirs_exist_ok=True)
    (disk / "etc/pip.conf").write_text("[global]\nno-index = true\nfind-links = /srv/wheels\n")


def follow_reboots(command: subprocess.Popen[str], machines: Machines) -> dict[str, tuple[float, float]]:
    """Boot each machine that the command shuts down. Return from when to when each node was not up.

    A node is not up from the command's announcement of its reboot until the command reports it as healthy.
    """
    downtimes: dict[str, tuple[float, float]] = {}
    with ThreadPoolExecutor() as pool:
        boots = []
        for line in command.stderr:
            print(time.strftime("%X"), line, end="")
            node, _, step = line.strip().partition(": ")
            if step == "rebooting":
                downtimes[node] = (time.time(), math.inf)
                boots.append(pool.submit(machines.boot_after_shutdown, node))
            elif step == "healthy":
                downtimes[node] = (downtimes[node][0], time.time())
        for boot in boots:
            boot.result()
    return downtimes


def python_of(disk: Path) -> str:
    return (disk / "usr/bin/python3").readlink().name.removeprefix("python")


def _index_entry(package: Path) -> str:
    fields = subprocess.run(["dpkg-deb", "-f", package], capture_output=True, text=True, check=True).stdout
    data = package.read_bytes()
    name = package.rename(package.with_name(package.name.replace("%", "-"))).name
    return f"{fields}Filename: ./{name}\nSize: {len(data)}\nSHA256: {hashlib.sha256(data).hexdigest()}\n"


@pytest.fixture
def laptop(tmp_path):
    return Laptop(tmp_path)


@contextmanager
def new_machines(folder: Path, laptop: Laptop) -> Iterator[Machines]:
    """Create the network, and remove it with its machines when the block ends."""
    machines = Machines(folder, laptop)
    machines.switch.up()
    try:
        yield machines
    finally:
        for name, machine in machines.all.items():
            machine.poweroff()
            machines.switch.detach(name)
            shutil.rmtree(machine.disk)
        machines.switch.down()


@pytest.fixture
def machines(tmp_path, laptop):
    with new_machines(tmp_path, laptop) as machines:
        yield machines
