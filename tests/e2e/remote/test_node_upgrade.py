"""`node upgrade`, `node rm --drain` and `recover --ssh` on Debian machines with systemd."""

import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

from pyswarm.tools.dev.image import built_from_busybox
from tests.support.lab.cluster import SERVE, fetch
from tests.support.lab.load import load_on
from tests.support.servers.repositories import CREDENTIALS
from tests.support.servers.versions import (
    RELEASE_0_3,
    RELEASE_0_4,
    RELEASE_0_5,
    RELEASE_0_6,
    THIS_VERSION,
    Release,
    unpack,
)
from tests.support.system.debian_machine import build_package, with_version
from tests.support.system.new_machines import LOCK, Machines, laptop, machines, python_of
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(3000)]

__all__ = ["laptop", "machines"]
OLD = "0.3.0.dev0"
NODES = ("m1", "m2", "m3", "w1")
WEB = ("--name", "web", "--publish", "8080:80", "--stop-grace-period", "1s", "--no-resolve-image")


def released_client(release: Release, folder: Path) -> str:
    """Install a released version beside this one's libraries, and return its command."""
    pip = (sys.executable, "-m", "pip", "install", "-q", "--no-deps", "--target", folder / "installed")
    source = unpack(release, folder / "source")
    shutil.copy(LOCK, source)  # the archive has none
    subprocess.run([*pip, source], check=True)
    program = folder / "pyswarm"
    program.write_text(f'#!/bin/sh\nPYTHONPATH={folder}/installed exec {sys.executable} -P -m pyswarm "$@"\n')
    program.chmod(0o755)
    return str(program)


def add_machines(machines: Machines, *names: str) -> None:
    """Boot machines with the image `app`, on which pip can also install version 0.3.0."""
    for name in names:
        machine = machines.new(name)
        machine.run("docker", "import", "-", "app", input=built_from_busybox())
        download = (sys.executable, "-m", "pip", "download", "-q", "-d", machine.disk / "srv/wheels")
        for_its_python = (f"--python-version={python_of(machine.disk)}", "--only-binary=:all:")
        subprocess.run(
            [*download, *for_its_python, "-c", LOCK, "jsonschema"], check=True
        )  # only version 0.3.0 needs it


def test_released_cluster_is_upgraded_under_load_and_a_node_is_removed(machines, laptop, tmp_path):
    add_machines(machines, *NODES)
    own, laptop.program = laptop.program, released_client(RELEASE_0_3, tmp_path)
    laptop.pyswarm("init", "--ssh", "root@m1", "--autolock", "--dispatcher-heartbeat", "2s")
    laptop.pyswarm("node", "add", "--role", "manager", "root@m2", "vagrant@m3")
    laptop.pyswarm("node", "add", "root@w1")
    laptop.pyswarm("service", "create", *WEB, "--replicas", "4", "app", "sh", "-c", SERVE)
    laptop.program = own

    def shown(template: str, *command: str) -> list[str]:
        return sorted(laptop.pyswarm(*command, "--format", template).stdout.split())

    def versions() -> list[str]:
        return [
            laptop.pyswarm("-H", f"ssh://root@{name}", "version", "-f", "{{.Server.Version}}").stdout.strip()
            for name in NODES
        ]

    unknown = laptop.run("node", "upgrade")
    assert (unknown.exit, "cannot log in to w1" in unknown.stderr, versions()) == (1, True, [OLD] * 4)
    tasks, wheels = shown("{{.ID}}", "service", "ps", "web"), machines.all["m3"].disk / "srv/wheels"
    with load_on([(machines.addresses[name], 8080) for name in NODES]) as load:
        wheels.rename(wheels.with_name("later"))
        failed = laptop.run("node", "upgrade", *(f"root@{name}" for name in NODES))
        print(failed.stderr)
        assert (failed.exit, "The upgrade has stopped at m3" in failed.stderr) == (1, True)
        assert versions() == [OLD, THIS_VERSION, OLD, OLD]
        assert "different versions" in laptop.pyswarm("-H", "ssh://root@m2", "node", "ls").stderr
        wheels.with_name("later").rename(wheels)
        print(laptop.pyswarm("node", "upgrade").stderr)
    print(f"{load.seen.requests} requests, failed: {load.seen.failures}")
    assert (load.seen.failures, load.seen.requests > 1000) == ([], True)
    assert (versions(), shown("{{.ID}}", "service", "ps", "web")) == ([THIS_VERSION] * 4, tasks)
    assert "Heartbeat Period: 2 seconds" in laptop.pyswarm("info").stdout
    assert laptop.pyswarm("node", "upgrade").stderr.count(f"has {THIS_VERSION} already") == 4
    assert "pyswarm update --log-limit 50m" in laptop.pyswarm("status").stdout

    print(laptop.pyswarm("node", "rm", "--drain", "m1").stderr)
    assert shown("{{.Hostname}}", "node", "ls") == ["m2", "m3", "w1"]
    assert "root@m1" not in laptop.pyswarm("context", "inspect").stdout
    assert machines.all["m1"].run("docker", "ps", "-aq").stdout == ""


@pytest.mark.parametrize(
    ("release", "version"),
    [(RELEASE_0_4, "0.4.0.dev0"), (RELEASE_0_5, "0.5.0.dev0"), (RELEASE_0_6, "0.6.0.dev0")],
    ids=str,
)
def test_cluster_is_upgraded_at_the_addresses_that_its_client_has_stored(machines, laptop, tmp_path, release, version):
    add_machines(machines, "m1", "w1")
    own = laptop.program
    laptop.program = released_client(release, tmp_path)
    laptop.pyswarm("init", "--ssh", "root@m1")
    laptop.pyswarm("node", "add", "vagrant@w1")
    laptop.pyswarm("service", "create", *WEB, "--replicas", "2", "app", "sh", "-c", SERVE)
    laptop.program = own
    list_versions = ("node", "ls", "--format", "{{.PyswarmVersion}}")
    assert laptop.pyswarm(*list_versions).lines == [version] * 2
    tasks = laptop.pyswarm("service", "ps", "-q", "web").lines

    print(laptop.pyswarm("node", "upgrade").stderr)
    assert laptop.pyswarm(*list_versions).lines == [THIS_VERSION] * 2
    assert laptop.pyswarm("service", "ps", "-q", "web").lines == tasks


def test_package_and_pip_upgrade_nodes_of_either_installation(machines, laptop, tmp_path):
    names, package = ("m1", "w1", "w2"), build_package()
    older = str(with_version(package, "0.3.1", tmp_path / "older"))
    add_machines(machines, *names)
    own, laptop.program = laptop.program, released_client(RELEASE_0_3, tmp_path)
    laptop.pyswarm("init", "--ssh", "root@m1")
    laptop.pyswarm("node", "add", "--package", older, "root@w1", "vagrant@w2")
    laptop.pyswarm("service", "create", *WEB, "--replicas", "3", "app", "sh", "-c", SERVE)
    laptop.program = own
    tasks = laptop.pyswarm("service", "ps", "-q", "web").lines

    refused = laptop.run("node", "upgrade", "--package", older, "root@m1")
    assert (refused.exit, f"has version 0.3.1, but this command has {THIS_VERSION}" in refused.stderr) == (1, True)
    print(laptop.pyswarm("node", "upgrade", "--package", str(package), "root@m1", "root@w1").stderr)
    print(laptop.pyswarm("node", "upgrade", "vagrant@w2").stderr)
    assert laptop.pyswarm("node", "ls", "--format", "{{.PyswarmVersion}}").lines == [THIS_VERSION] * 3
    assert laptop.pyswarm("service", "ps", "-q", "web").lines == tasks
    assert [machines.all[name].run("dpkg", "--verify", "pyswarm").stdout for name in ("m1", "w1")] == ["", ""]

    for name in names:
        machines.reboot(name)
        shown = partial(machines.all[name].run, "pyswarm", "version", "-f", "{{.Server.Version}}", check=False)
        wait_for(f"the daemon of {name} starts at boot", lambda shown=shown: shown().stdout.strip() == THIS_VERSION)


def test_nodes_are_rebooted_and_their_cluster_is_recovered_on_a_new_host(machines, laptop, tmp_path):
    for name in ("m1", "w1", "spare"):
        machines.new(name).run("docker", "import", "-", "app", input=built_from_busybox())
    laptop.pyswarm("init", "--ssh", "root@m1")
    laptop.pyswarm("node", "add", "vagrant@w1")
    laptop.pyswarm("service", "create", *WEB, "--replicas", "2", "app", "sh", "-c", SERVE)
    db = ("--name", "db", "--mount", "src=data,dst=/data", "--stop-grace-period", "1s", "--no-resolve-image")
    laptop.pyswarm("service", "create", *db, "app", "sh", "-c", "echo started >>/data/starts; sleep 10000")
    home = laptop.pyswarm("volume", "ls", "--format", "{{.Node}}").stdout.strip()

    declined = laptop.run("node", "upgrade", "--reboot", stdin="n\n")
    assert (declined.exit, f"Down during the reboot of {home}: db (volume data)" in declined.stdout) == (1, True)
    with laptop.start("node", "upgrade", "--reboot", "--yes") as command:
        for name in ("m1", "w1"):
            machines.boot_after_shutdown(name)
        print(*command.communicate())
    assert command.returncode == 0
    assert laptop.pyswarm("node", "ls", "--format", "{{.Status}} {{.Availability}}").lines == ["Ready Active"] * 2
    placed = laptop.pyswarm("service", "ps", "--filter", "desired-state=running", "--format", "{{.Node}}", "web")
    assert sorted(placed.lines) == ["m1", "w1"]

    if home != "m1":
        laptop.pyswarm("volume", "move", "--to", "m1", "data")
    laptop.pyswarm("secret", "create", "keys", "-", stdin=CREDENTIALS.decode())
    laptop.pyswarm("volume", "target", "create", "--secret", "keys", "nas", "/srv/nas")
    laptop.pyswarm("volume", "update", "--backup", "nas", "data")
    laptop.run("volume", "backup", "data")  # only m1 can read it
    laptop.pyswarm("update", "--backup", "nas")
    laptop.pyswarm("backup")
    assert "the cluster's own backup is on m1 itself" in laptop.run("status").stdout
    for name in ("m1", "w1"):
        machines.all[name].poweroff()
    (machines.all["m1"].disk / "srv/nas").rename(machines.all["spare"].disk / "srv/moved")
    recover = ("recover", "--ssh", "vagrant@spare", "--yes", "--credentials", "-", "/srv/moved")
    print(laptop.pyswarm(*recover, stdin=CREDENTIALS.decode()).stdout)
    wait_for("the service answers", lambda: fetch(machines.addresses["spare"], 8080))
    wait_for("db has its data", lambda: len(laptop.run("exec", "db", "cat", "/data/starts").lines) > 2)
