"""`node upgrade`, `node rm --drain` and `recover --ssh` on Debian machines with systemd."""

import os
import time
from functools import partial

import pytest

from core.settings.releases import ACTIVE
from pyswarm.tools.dev.image import built_from_busybox
from tests.support.lab.cluster import SERVE, fetch, ignoring_errors
from tests.support.lab.upgraded_shop import DEPLOY, REPLICAS, compose_file, visitors_on
from tests.support.servers.repositories import CREDENTIALS
from tests.support.servers.versions import THIS_VERSION
from tests.support.system.debian_machine import build_package, with_version
from tests.support.system.new_machines import Machines, laptop, machines
from tests.support.system.released_machines import (
    MANAGERS,
    add_machines,
    api_of,
    form_five_nodes,
    released_client,
    using,
)
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(3000)]

__all__ = ["laptop", "machines"]
OLD = "0.7.0"
NODES = (*MANAGERS, "w1")
"""The nodes that stay on."""
OLD_SECONDS = 620 if os.environ.get("PYSWARM_TEST_LONG") else 20
WEB = ("--name", "web", "--publish", "8080:80", "--stop-grace-period", "1s", "--no-resolve-image")


def versions(machines: Machines) -> list[str]:
    return [api_of(machines, name).header("/_ping", {}, "Server").split()[0].split("/")[1] for name in NODES]


def installed(machines: Machines) -> set[str]:
    """Return the versions that the nodes would start. The last release has no file with its version."""
    files = [machines.all[name].disk / "opt/pyswarm/current/PYSWARM_VERSION" for name in NODES]
    return {file.read_text().strip() if file.exists() else OLD for file in files}


def containers(machines: Machines) -> set[str]:
    """Return the name and the start time of each running container."""
    script = "docker ps -q | xargs -r docker inspect -f '{{.Name}} {{.State.StartedAt}}'"
    return {line for name in NODES for line in machines.all[name].run("sh", "-c", script).stdout.splitlines()}


def kill_leader(machines: Machines) -> None:
    """Kill the daemon that leads now, if there is one. systemd starts it again, with the installed version."""
    for name in MANAGERS:
        node = ignoring_errors(lambda name=name: own_node(machines, name))()
        if node and node["ManagerStatus"].get("Leader"):
            print(f"killing the leader {name}")
            machines.all[name].run("systemctl", "kill", "--signal=KILL", "--kill-whom=main", "pyswarm", check=False)
            return


def own_node(machines: Machines, name: str):
    return api_of(machines, name).get(f"/nodes/{name}")


def check_nothing_changes_if_a_node_cannot_take_part(machines: Machines, laptop) -> None:
    files = installed(machines)
    off = laptop.run("node", "upgrade")
    assert (off.exit, "cannot log in to w2" in off.stderr) == (1, True)
    minority = laptop.run("node", "upgrade", "root@m1", "root@w1")
    assert (minority.exit, "at least 1 of m2, m3" in minority.stderr) == (1, True)
    unusable_cache = {"XDG_CACHE_HOME": "/dev/null"}
    without_archive = laptop.run("node", "upgrade", *(f"root@{name}" for name in NODES), environment=unusable_cache)
    assert (without_archive.exit, "cannot be upgraded. Nothing was changed" in without_archive.stderr) == (1, True)
    assert (versions(machines), installed(machines)) == ([OLD] * len(NODES), files)


def test_five_nodes_are_upgraded_under_traffic_in_a_release_while_leaders_are_killed(machines, laptop, tmp_path):
    def releases():
        return api_of(machines, "m1").get("/pyswarm/stacks/shop/releases")

    def has_lost_w2() -> bool:
        shown = laptop.pyswarm("service", "ps", "-f", "desired-state=running", "--format", "{{.Node}}", "shop_web")
        return len(shown.lines) == REPLICAS and "w2" not in shown.lines

    released = released_client(tmp_path)
    with using(laptop, released):
        form_five_nodes(machines, laptop, "--autolock", "--dispatcher-heartbeat=3s")
        laptop.pyswarm(*DEPLOY, stdin=compose_file("1", store_on="w1", image="app"))
        machines.all["w2"].poweroff()
        wait_for("the tasks of w2 are replaced", has_lost_w2, timeout=180)
    check_nothing_changes_if_a_node_cannot_take_part(machines, laptop)

    with visitors_on(machines.addresses[name] for name in NODES) as visitors:
        with using(laptop, released):
            laptop.pyswarm(*DEPLOY, "--detach", stdin=compose_file("2", store_on="w1", image="app", watch="4m"))
        visitors.wait_for("2")
        running = containers(machines)
        with laptop.start("node", "upgrade", *(f"root@{name}" for name in MANAGERS)) as command:
            for line in command.stderr:
                print(time.strftime("%X"), line, end="")
                if line.endswith("restarting the daemon\n"):
                    assert installed(machines) >= {THIS_VERSION}
                    kill_leader(machines)
        assert command.returncode == 0
        assert versions(machines) == [THIS_VERSION] * 3 + [OLD]

        time.sleep(OLD_SECONDS)
        status = laptop.run("status").stdout
        print(status)
        assert (f"{OLD} on w1, w2" in status, "pyswarm node upgrade" in status) == (True, True)
        assert releases()[0]["State"] in ACTIVE
        print(laptop.pyswarm("node", "upgrade", "root@w1").stderr)
        assert containers(machines) == running

        wait_for("the release ends", lambda: releases()[0]["State"] not in ACTIVE, timeout=600)
        assert [release["State"] for release in releases()] == ["succeeded", "succeeded"]
        visitors.wait_for("2")
    print(f"{visitors.requests} requests")
    assert visitors.failures == {}
    assert containers(machines) < running
    assert laptop.pyswarm("exec", "shop_store", "cat", "/data/starts").lines == ["started"]

    machines.boot_after_shutdown("w2")
    wait_for("w2 is back", ignoring_errors(lambda: "version" in own_status(machines, "w2")), timeout=120)
    assert laptop.pyswarm("node", "upgrade").stderr.count(f"has {THIS_VERSION} already") == 4
    assert (
        laptop.pyswarm("node", "ls", "--format", "{{.Status}} {{.PyswarmVersion}}").lines
        == [f"Ready {THIS_VERSION}"] * 5
    )
    assert "Heartbeat Period: 3 seconds" in laptop.pyswarm("info").stdout

    print(laptop.pyswarm("node", "rm", "--drain", "m1").stderr)
    assert sorted(laptop.pyswarm("node", "ls", "--format", "{{.Hostname}}").lines) == ["m2", "m3", "w1", "w2"]
    assert "root@m1" not in laptop.pyswarm("context", "inspect").stdout
    assert machines.all["m1"].run("docker", "ps", "-aq").stdout == ""


def own_status(machines: Machines, name: str) -> str:
    return api_of(machines, "m1").get(f"/nodes/{name}")["Status"].get("Message", "")


def test_command_finishes_an_upgrade_that_was_begun_by_hand_through_an_old_manager(machines, laptop, tmp_path):
    add_machines(machines, *MANAGERS)
    with using(laptop, released_client(tmp_path)):
        laptop.pyswarm("init", "--ssh", "root@m1")
        laptop.pyswarm("node", "add", "--role", "manager", "root@m2", "vagrant@m3")
        laptop.pyswarm("service", "create", *WEB, "--replicas", "2", "app", "sh", "-c", SERVE)
        tasks = laptop.pyswarm("service", "ps", "-q", "-f", "desired-state=running", "web").lines
    machines.all["m2"].run("sh", "-c", "cat >/tmp/pyswarm.deb", input=build_package().read_bytes())
    machines.all["m2"].run("apt-get", "install", "-y", "/tmp/pyswarm.deb")
    wait_for("m2 leads", ignoring_errors(lambda: own_node(machines, "m2")["ManagerStatus"].get("Leader")))

    print(laptop.pyswarm("--host", "ssh://root@m1", "node", "upgrade").stderr)
    assert laptop.pyswarm("node", "ls", "--format", "{{.PyswarmVersion}}").lines == [THIS_VERSION] * 3
    assert laptop.pyswarm("service", "ps", "-q", "-f", "desired-state=running", "web").lines == tasks


def test_package_and_archive_upgrade_nodes_of_either_installation(machines, laptop, tmp_path):
    names, package = ("m1", "w1", "w2"), build_package()
    older = str(with_version(package, "0.7.1", tmp_path / "older"))
    add_machines(machines, *names)
    with using(laptop, released_client(tmp_path)):
        laptop.pyswarm("init", "--ssh", "root@m1")
        laptop.pyswarm("service", "create", *WEB, "--mode", "global", "app", "sh", "-c", SERVE)
        (first_task,) = laptop.pyswarm("service", "ps", "-q", "web").lines

    refused = laptop.run("node", "upgrade", "--package", older, "root@m1")
    assert (refused.exit, f"has version 0.7.1, but this command has {THIS_VERSION}" in refused.stderr) == (1, True)
    print(laptop.pyswarm("node", "upgrade", "--package", str(package)).stderr)

    laptop.pyswarm("node", "add", "--package", older, "root@w1", "vagrant@w2")  # only its number is older
    running = ("service", "ps", "--format", "{{.CurrentState}}", "web")
    wait_for("web runs on all nodes", lambda: laptop.pyswarm(*running).stdout.count("Running") == 3)
    tasks = laptop.pyswarm("service", "ps", "-q", "web").lines
    assert first_task in tasks
    print(laptop.pyswarm("node", "upgrade", "--package", str(package), "root@w1").stderr)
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
