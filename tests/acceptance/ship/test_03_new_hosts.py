"""`init --ssh` and `node add` on Debian machines with systemd, whose apt and pip use local folders."""

import hashlib
import shutil
import subprocess
import sys
import threading
from contextlib import contextmanager, suppress
from pathlib import Path

import psutil
import pytest

from pyswarm.tools.dev.image import built_from_busybox
from pyswarm.tools.dev.network import Switch
from tests.support.debian_machine import DebianMachine, build_package
from tests.support.lab import CONFIG, PYSWARM, SERVE, SLOW_HEARTBEAT, fetch
from tests.support.pyswarm_cli import on_a_terminal
from tests.support.ssh import PASSWORD, Laptop, new_key
from tests.support.waiting import wait_for

LOCK = Path(__file__).parents[3] / "requirements.lock"
_TRACES = (
    "systemctl show -p MainPID -p ActiveEnterTimestamp pyswarm docker; getent group pyswarm; "
    "stat -c '%n %y' /var/lib/dpkg/status /opt/pyswarm/bin/pyswarm /var/lib/pyswarm/node.json"
)


class Machines:
    """New machines on one network. The laptop may log in as root and as `vagrant`, who has sudo."""

    def __init__(self, folder: Path, laptop: Laptop) -> None:
        self.switch = Switch(CONFIG.name, CONFIG.subnet)
        self.all: dict[str, DebianMachine] = {}
        self.addresses: dict[str, str] = {}
        self._folder = folder
        self._laptop = laptop

    def new(self, name: str, has_engine: bool = True) -> DebianMachine:
        address = self.addresses[name] = str(CONFIG.subnet[11 + len(self.all)])
        machine = self.all[name] = DebianMachine(self._folder / name, name)
        machine.install_system()
        (machine.disk / "etc/hostname").write_text(name)
        for home in ("root", "home/vagrant"):
            (machine.disk / home / ".ssh").mkdir(exist_ok=True)
            (machine.disk / home / ".ssh/authorized_keys").write_text(self._laptop.public_key)
        self._laptop.trust(name, address, new_key(machine.disk / "etc/ssh/ssh_host_ed25519_key"))
        machine.boot(self.switch.attach(name, address))
        if not has_engine:
            machine.run("apt-get", "purge", "-y", "docker.io", "containerd")
        self._provide_packages(machine.disk)
        return machine

    def _provide_packages(self, disk: Path) -> None:
        """Give the machine's apt and pip folders with the packages that it may need."""
        debs, wheels = disk / "srv/debs", self._folder / "wheels"
        (debs / "partial").mkdir(parents=True)
        options = (f"-oDir::State::status={disk}/var/lib/dpkg/status", f"-oDir::Cache::archives={debs}")
        download = ("-oDir::Cache::pkgcache=", "-oDebug::NoLocking=1", "-qqyd", "--no-install-recommends")
        packages = ("docker.io", "apparmor", "python3-venv", "restic", "haproxy")
        subprocess.run(["apt-get", "install", *options, *download, *packages], check=True)
        (debs / "Packages").write_text("\n".join(map(_index_entry, debs.glob("*.deb"))))
        shutil.rmtree(disk / "etc/apt/sources.list.d")
        (disk / "etc/apt/sources.list").write_text("deb [trusted=yes] file:/srv/debs ./\n")
        if not wheels.exists():
            pip = (sys.executable, "-m", "pip", "download", "-q", "-d", wheels)
            subprocess.run([*pip, "-r", LOCK, "setuptools", "wheel"], check=True)
        shutil.copytree(wheels, disk / "srv/wheels")
        (disk / "etc/pip.conf").write_text("[global]\nno-index = true\nfind-links = /srv/wheels\n")


def _index_entry(package: Path) -> str:
    fields = subprocess.run(["dpkg-deb", "-f", package], capture_output=True, text=True, check=True).stdout
    data = package.read_bytes()
    name = package.rename(package.with_name(package.name.replace("%", "-"))).name
    return f"{fields}Filename: ./{name}\nSize: {len(data)}\nSHA256: {hashlib.sha256(data).hexdigest()}\n"


@pytest.fixture
def laptop(tmp_path):
    return Laptop(tmp_path)


@pytest.fixture
def machines(tmp_path, laptop):
    machines = Machines(tmp_path, laptop)
    machines.switch.up()
    yield machines
    for name, machine in machines.all.items():
        machine.poweroff()
        machines.switch.detach(name)
        shutil.rmtree(machine.disk)
    machines.switch.down()


@contextmanager
def command_lines():
    """Collect the command lines of this process's descendants, and so of the laptop and of the machines."""
    seen, done = set(), threading.Event()

    def collect():
        while not done.wait(0.1):
            for process in psutil.Process().children(recursive=True):
                with suppress(psutil.Error):
                    seen.add(" ".join(process.cmdline()))

    thread = threading.Thread(target=collect)
    thread.start()
    try:
        yield seen
    finally:
        done.set()
        thread.join()


def test_03_hosts_become_nodes_once_and_no_token_is_in_a_command_line(machines, laptop):
    m1, m2 = machines.new("m1", has_engine=False), machines.new("m2")
    m1.run("sh", "-c", "ip link add eth1 type bridge; ip address add 192.0.2.9/24 dev eth1; ip link set eth1 up")
    (m1.disk / "srv/wheels").rename(m1.disk / "srv/later")
    failed = laptop.run("init", "--ssh", "root@m1")
    assert (failed.exit, "The host needs PyPI" in failed.stderr) == (1, True), failed.stderr
    assert laptop.pyswarm("context", "show").stdout == "default\n"
    (m1.disk / "srv/later").rename(m1.disk / "srv/wheels")

    created = laptop.pyswarm("init", "--ssh", "root@m1")
    print(failed.stderr, created.stderr, created.stdout)
    assert f"nodes will connect to {machines.addresses['m1']} " in created.stderr
    assert m1.run("systemctl", "is-enabled", "pyswarm").stdout == "enabled\n"
    laptop.pyswarm("update", *SLOW_HEARTBEAT)
    with command_lines() as seen:
        added = laptop.pyswarm("node", "add", "--role", "manager", "vagrant@m2")
    print(added.stderr)
    states = laptop.pyswarm("node", "ls", "--format", "{{.Hostname}} {{.Status}} {{.ManagerStatus}}").stdout
    assert states == "m1 Ready Leader\nm2 Ready Reachable\n"
    assert any(" join --token - " in line for line in seen)
    logs = (laptop.ssh_log.read_text(), m2.run("journalctl").stdout, added.stdout, added.stderr)
    token = laptop.pyswarm("join-token", "-q", "manager").stdout.strip()
    assert not [text for text in (*seen, *logs) if token in text]
    assert (
        laptop.pyswarm("context", "inspect", "-f", "{{json .Hosts}}").stdout == '["ssh://root@m1","ssh://vagrant@m2"]\n'
    )

    m2.run("docker", "import", "-", "app", input=built_from_busybox())
    service = ("--name", "web", "--publish", "8080:80", "--constraint", "node.hostname==m2", "app", "sh", "-c", SERVE)
    laptop.pyswarm("-H", "ssh://vagrant@m2", "service", "create", "--no-resolve-image", *service)
    wait_for("the task responds through m1", lambda: fetch(machines.addresses["m1"], 8080))

    before = [machine.run("sh", "-c", _TRACES).stdout for machine in (m1, m2)]
    assert "nothing was changed" in laptop.pyswarm("init", "--ssh", "root@m1").stderr
    assert "nothing was changed" in laptop.pyswarm("node", "add", "--role", "manager", "vagrant@m2").stderr
    assert [machine.run("sh", "-c", _TRACES).stdout for machine in (m1, m2)] == before
    assert laptop.pyswarm("context", "ls", "-q").stdout == "default\nm1\n"


async def test_03_package_and_sudo_with_a_password_and_refused_hosts(machines, laptop):
    package = str(build_package())
    m1, w1 = machines.new("m1"), machines.new("w1")
    m1.run("sh", "-c", "echo 'vagrant ALL=(ALL) ALL' >/etc/sudoers.d/vagrant")
    m1.run("chpasswd", input=f"vagrant:{PASSWORD}".encode())
    init = ("init", "--ssh", "vagrant@m1", "--package", package, "--autolock", "--default-addr-pool", "10.77.0.0/16")
    assert "run this command in a terminal" in laptop.run(*init).stderr
    async with on_a_terminal([PYSWARM, *init, *SLOW_HEARTBEAT], laptop.environment) as terminal:
        await terminal.shows("Password for sudo of vagrant on m1")
        terminal.press(f"{PASSWORD}\n".encode())
        assert await terminal.ended() == 0, terminal.text
    print(terminal.text)
    assert ("SWMKEY-1-" in terminal.text, PASSWORD in terminal.text) == (True, False)
    assert "install ok installed" in m1.run("dpkg", "-s", "pyswarm").stdout
    info = laptop.pyswarm("info").stdout
    assert ("10.77.0.0/16" in info, "Heartbeat Period: 3 seconds" in info) == (True, True)

    known = laptop.known_hosts.read_text()
    laptop.known_hosts.write_text(f"{known.splitlines()[0]}\nw1 {laptop.public_key}")
    changed = laptop.run("node", "add", "--package", package, "root@w1")
    assert (changed.exit, "The host key has changed" in changed.stderr) == (1, True)
    assert not (w1.disk / "opt/pyswarm").exists()
    laptop.known_hosts.write_text(known)

    laptop.pyswarm("init", "--ssh", "root@w1", "--package", package, "--context-name", "other")
    before = w1.run("sh", "-c", _TRACES).stdout
    foreign = laptop.run("--context", "m1", "node", "add", "root@w1")
    assert (foreign.exit, "it belongs to another cluster" in foreign.stderr) == (1, True)
    w1.run("systemctl", "stop", "pyswarm")
    stopped = laptop.run("--context", "m1", "node", "add", "root@w1")
    assert (stopped.exit, "it has the state of a node" in stopped.stderr) == (1, True)
    assert w1.run("sh", "-c", _TRACES).stdout.splitlines()[-3:] == before.splitlines()[-3:]
