"""`init --ssh` and `node add` on Debian machines with systemd, whose apt uses a local folder."""

import threading
from contextlib import contextmanager, suppress

import psutil
import pytest

from pyswarm.tools.dev.image import built_from_busybox
from tests.support.commands.pyswarm_cli import on_a_terminal
from tests.support.lab.cluster import PYSWARM, SERVE, fetch
from tests.support.system.debian_machine import build_package
from tests.support.system.new_machines import laptop, machines
from tests.support.system.ssh import PASSWORD
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

__all__ = ["laptop", "machines"]
_TRACES = (
    "systemctl show -p MainPID -p ActiveEnterTimestamp pyswarm docker; getent group pyswarm; "
    "stat -c '%n %y' /var/lib/dpkg/status /opt/pyswarm/bin/pyswarm /var/lib/pyswarm/node.json"
)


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


def test_hosts_become_nodes_once_and_no_token_is_in_a_command_line(machines, laptop):
    m1, m2 = machines.new("m1", has_engine=False), machines.new("m2")
    m1.run("sh", "-c", "ip link add eth1 type bridge; ip address add 192.0.2.9/24 dev eth1; ip link set eth1 up")
    m1.run("sh", "-c", "mkdir /opt/pyswarm && mount -t tmpfs -o size=20m tmpfs /opt/pyswarm")
    failed = laptop.run("init", "--ssh", "root@m1")
    assert (failed.exit, "the disk is full" in failed.stderr) == (1, True), failed.stderr
    assert laptop.pyswarm("context", "show").stdout == "default\n"
    m1.run("mount", "-o", "remount,size=1g", "/opt/pyswarm")

    created = laptop.pyswarm("init", "--ssh", "root@m1")
    print(failed.stderr, created.stderr, created.stdout)
    assert f"nodes will connect to {machines.addresses['m1']} " in created.stderr
    assert m1.run("systemctl", "is-enabled", "pyswarm").stdout == "enabled\n"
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


async def test_package_is_installed_with_a_sudo_password_and_unsuitable_hosts_are_refused(machines, laptop):
    package = str(build_package())
    m1, w1 = machines.new("m1"), machines.new("w1")
    m1.run("sh", "-c", "echo 'vagrant ALL=(ALL) ALL' >/etc/sudoers.d/vagrant")
    m1.run("chpasswd", input=f"vagrant:{PASSWORD}".encode())
    init = ("init", "--ssh", "vagrant@m1", "--package", package, "--autolock", "--default-addr-pool", "10.77.0.0/16")
    assert "run this command in a terminal" in laptop.run(*init).stderr
    async with on_a_terminal([PYSWARM, *init], laptop.environment) as terminal:
        await terminal.shows("Password for sudo of vagrant on m1")
        terminal.press(f"{PASSWORD}\n".encode())
        assert await terminal.ended() == 0, terminal.text
    print(terminal.text)
    assert ("SWMKEY-1-" in terminal.text, PASSWORD in terminal.text) == (True, False)
    assert "install ok installed" in m1.run("dpkg", "-s", "pyswarm").stdout
    assert "10.77.0.0/16" in laptop.pyswarm("info").stdout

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
