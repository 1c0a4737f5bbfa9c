"""Tests the recovery from the loss of managers on real hosts, with the commands of docs/reference/administration.md."""

import os
import re
import shlex
import signal
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support.lab.cluster import Cluster, accepts, fetch, ignoring_errors, new_hosts
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(900)]
MANUAL = Path(__file__).parents[3] / "docs/reference/administration.md"
PORT = 8080


@dataclass(frozen=True)
class Step:
    """A command of the manual, and the hosts on which to run it."""

    command: str
    hosts: list[str]
    again: bool
    """Whether to repeat the command until it succeeds."""


def read_runbook() -> dict[str, list[list[Step]]]:
    """Return the blocks of commands for each case in the manual, such as "One of three"."""
    section = MANUAL.read_text().partition("## When a manager is lost")[2].partition("\n## ")[0]
    _, *parts = re.split(r"\n\*\*(.+?)\*\*", section)
    cases = {}
    for name, text in zip(parts[::2], parts[1::2], strict=True):
        blocks = re.findall(r"(?:^    .+\n)+", text, re.MULTILINE)
        cases[name.rstrip(".")] = [[read_step(line) for line in block.splitlines()] for block in blocks]
    return cases


def read_step(line: str) -> Step:
    command, mark, where = line.partition("# on ")
    assert mark, f"the manual names no host for the command {line.strip()!r}"
    return Step(command.strip(), re.findall(r"\b[mw]\d\b", where.partition(";")[0]), "again" in where)


class Runbook:
    """Runs the manual's commands with the test's hosts, addresses and files."""

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self._cluster = cluster
        self._cases = read_runbook()
        self._token = b""
        passphrase = folder / "passphrase"
        passphrase.write_text("correct horse battery staple\n")
        self._files = {"/root/passphrase": str(passphrase), "/mnt/swarm.backup": str(folder / "swarm.backup")}

    def follow(self, case: str, block: int = 0, **hosts: str) -> None:
        """Run a block of commands. `hosts` maps the manual's name of a host to the test's name, if they differ."""
        places = {f"192.0.2.{name[1]}": self._cluster.host(hosts.get(name, name)).address for name in ("m1", "m4")}
        for step in self._cases[case][block]:
            for name in step.hosts:
                host = hosts.get(name, name)
                if step.again:
                    wait_for(step.command, lambda step=step, host=host: self._succeeds(step, host, places))
                else:
                    assert self._succeeds(step, host, places), f"{step.command} on {host}: {self._output}"

    def _succeeds(self, step: Step, host: str, places: dict[str, str]) -> bool:
        text = step.command
        for example, actual in (places | self._files).items():
            text = text.replace(example, actual)
        words = shlex.split(text)
        done = self._cluster.host(host).run(*words, check=False, input=self._token if "-" in words else None)
        self._output = (done.stdout + done.stderr).decode()
        if "join-token" in words:
            self._token = done.stdout
        return done.returncode == 0


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Return a cluster of m1, m2, m3 and w1 that runs the service `web`. m4 and m5 are new machines."""
    with new_hosts(managers=5, workers=1) as hosts:
        hosts.form(hosts=[hosts.host(name) for name in ("m1", "m2", "m3", "w1")])
        hosts.serve("web", 3, PORT)
        yield hosts


def test_manual_has_every_case() -> None:
    steps = {name: [len(block) for block in blocks] for name, blocks in read_runbook().items()}
    assert steps == {"One of three": [4], "Two of three": [3], "All of them": [1, 4]}


def test_cluster_recovers_from_each_loss_of_managers_as_the_manual_says(cluster: Cluster, tmp_path: Path) -> None:
    """The same cluster loses one of three managers, then two of three, then all. Lost hosts return as new machines."""
    runbook = Runbook(cluster, tmp_path)
    lose_one_manager(cluster, runbook)
    lose_two_managers(cluster, runbook)
    lose_all_managers(cluster, runbook)


def lose_one_manager(cluster: Cluster, runbook: Runbook) -> None:
    """Replace m3 by m4."""
    cluster.host("m3").poweroff()
    wait_for("m3 is unreachable", ignoring_errors(lambda: managers(cluster, "m1") == {"m1", "m2"}))
    output = cluster.pyswarm("m1", "node", "ls")
    assert "WARNING: 2 of 3 managers can be reached: one more failure stops all changes" in output
    wait_for("m2 shows the warning", lambda: "one more failure stops all changes" in cluster.pyswarm("m2", "info"))
    runbook.follow("One of three")
    wait_for("three managers are reachable", ignoring_errors(lambda: managers(cluster, "m1") == {"m1", "m2", "m4"}))
    assert "WARNING" not in cluster.pyswarm("m4", "node", "ls")
    assert set(cluster.nodes("m4")) == {"m1", "m2", "m4", "w1"}
    cluster.wait_running("web", 3)
    cluster.answers(cluster.host("m4"), PORT, 1)


def lose_two_managers(cluster: Cluster, runbook: Runbook) -> None:
    """Replace m2 and m4 by m3 and m5."""
    before, worker = cluster.api("m1").get("/swarm"), cluster.nodes()["w1"]["ID"]
    cluster.host("m3").boot()
    cluster.host("m3").wait_for_engine()
    leave(cluster, "m3")
    for name in ("m2", "m4"):
        cluster.host(name).poweroff()
    wait_for(
        "the connections to the other managers have closed",
        lambda: "`pyswarm init --force-new-cluster`" in cluster.pyswarm("m1", "node", "ls", check=False),
    )
    assert "1 of 3 managers can be reached" in cluster.pyswarm("m1", "node", "ls", check=False)
    assert "1 of 3 managers can be reached" in cluster.pyswarm("m1", "info")
    refused = cluster.pyswarm("m1", "service", "scale", "-d", "web=5", check=False)
    assert "1 of 3 managers can be reached" in refused
    wait_for("web still answers", lambda: fetch(cluster.host("w1").address, PORT))
    kill_during_recovery(cluster, "m1")
    runbook.follow("Two of three", m4="m3")
    wait_for("three managers are reachable", ignoring_errors(lambda: managers(cluster, "m1") == {"m1", "m3", "m5"}))
    after = cluster.api("m5").get("/swarm")
    assert (after["ID"], after["JoinTokens"]) == (before["ID"], before["JoinTokens"])
    assert after["TLSInfo"] == before["TLSInfo"]
    cluster.wait_ready(4, "m3")
    assert cluster.nodes("m3")["w1"]["ID"] == worker
    assert {task["NodeID"] for task in cluster.wait_running("web", 3, "m3")} <= ids(cluster, "m3")
    for name in ("m1", "m3", "m5", "w1"):
        cluster.answers(cluster.host(name), PORT, 1)
    let_lost_manager_leave(cluster, "m2", "run `pyswarm leave --force` on it", observer="m1")


def kill_during_recovery(cluster: Cluster, name: str) -> None:
    """Kill the daemon after `init --force-new-cluster` has stopped its manager, and restart the daemon.

    A later `init --force-new-cluster` must still succeed.
    """
    host, forcing = cluster.host(name), ("pyswarm", "init", "--force-new-cluster")
    with subprocess.Popen(host.command(*forcing), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as command:
        while accepts(host.address, 2377) and command.poll() is None:
            pass  # without pauses, because the manager is down only for a moment
        os.kill(cluster.daemon(name), signal.SIGKILL)
        command.wait()
    host.start_daemon()
    wait_for("the daemon answers", lambda: "Swarm: " in cluster.pyswarm(name, "info", check=False))


def leave(cluster: Cluster, name: str) -> None:
    """Leave the cluster. Repeat the command until it succeeds, because the daemon may still be starting."""

    def left() -> bool:
        output = cluster.pyswarm(name, "leave", "--force", check=False)
        print(name, output)
        return "Node left" in output

    wait_for(f"{name} has left", left)


def let_lost_manager_leave(cluster: Cluster, name: str, error: str, observer: str) -> None:
    """Start a lost manager again, wait for `error`, and let it leave its old cluster."""
    host = cluster.host(name)
    host.boot()
    host.wait_for_engine()
    wait_for("the error is shown", lambda: error in cluster.pyswarm(name, "info", check=False))
    assert name not in cluster.nodes(observer)
    leave(cluster, name)
    assert cluster.containers(name) == []


def lose_all_managers(cluster: Cluster, runbook: Runbook) -> None:
    """Replace m1, m3 and m5 by m2."""
    runbook.follow("All of them", block=0)
    before = cluster.api("m1").get("/swarm")
    cluster.serve("after", 1, PORT + 1)
    for name in ("m1", "m3", "m5"):
        cluster.host(name).poweroff()
    runbook.follow("All of them", block=1, m4="m2")
    cluster.wait_ready(2, "m2")
    assert managers(cluster, "m2") == {"m2"}
    after = cluster.api("m2").get("/swarm")
    assert after["ID"] == before["ID"]
    assert not set(after["JoinTokens"].values()) & set(before["JoinTokens"].values()), "a restore makes new tokens"
    names = {service["Spec"]["Name"] for service in cluster.api("m2").get("/services")}
    assert names == {"web"}, "only services from before the backup are restored"
    assert {task["NodeID"] for task in cluster.wait_running("web", 3, "m2")} <= ids(cluster, "m2")
    for name in ("m2", "w1"):
        cluster.answers(cluster.host(name), PORT, 1)
    let_lost_manager_leave(cluster, "m3", "this manager was removed from the cluster", observer="m2")


def managers(cluster: Cluster, observer: str) -> set[str]:
    """Return the names of the reachable managers."""
    found = {name: node.get("ManagerStatus") or {} for name, node in cluster.nodes(observer).items()}
    return {name for name, status in found.items() if status.get("Reachability") == "reachable"}


def ids(cluster: Cluster, observer: str) -> set[str]:
    return {node["ID"] for node in cluster.nodes(observer).values()}
