"""An update replaces pyswarm's files, and nobody restarts the daemons. They take any role, and stay on their version.

The lab's hosts have no systemd, so nothing would start a daemon that ends.
"""

import shutil
from pathlib import Path

import pytest

from pyswarm_orchestrator import PACKAGES
from tests.support.lab.cluster import LONG_HEARTBEAT, Cluster, ignoring_errors, new_hosts
from tests.support.servers.versions import PROJECT
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(600)]

OF_NEXT_VERSION = """
if "daemon" in __import__("sys").orig_argv:
    raise RuntimeError("a running daemon has imported the next version")
"""
"""Ends each module of the next version. The relay is a program of its own, and may start with it."""


def install(folder: Path) -> None:
    for package in (*PACKAGES, "pyswarm_orchestrator"):
        shutil.copytree(PROJECT / package, folder / package)


def update(folder: Path) -> None:
    for file in folder.rglob("*.py"):
        source = file.read_text()
        file.unlink()
        file.write_text(source + OF_NEXT_VERSION)


def log_of(cluster: Cluster, name: str) -> str:
    return cluster.host(name).path("/var/log/pyswarm.log").read_text()


def start(cluster: Cluster, name: str, folder: Path) -> int:
    """Start a daemon from `folder`, and return its process id."""
    cluster.start_daemon_from(folder, name)
    wait_for(f"{name} has copied its modules", lambda: "keeps its version" in log_of(cluster, name))
    return cluster.daemon(name)


def reachable_managers(cluster: Cluster, name: str) -> set[str]:
    states = {host: node.get("ManagerStatus") or {} for host, node in cluster.nodes(name).items()}
    return {host for host, state in states.items() if state.get("Reachability") == "reachable"}


def test_init_join_and_promotion_work_after_an_update(tmp_path: Path) -> None:
    of_managers, of_worker = tmp_path / "managers", tmp_path / "worker"
    install(of_managers)
    install(of_worker)
    with new_hosts(2, 1, native=("m2", "w1")) as cluster:
        folders = {"m1": of_managers, "m2": of_managers, "w1": of_worker}
        daemons = {name: start(cluster, name, folder) for name, folder in folders.items()}
        update(of_managers)
        cluster.init("m1", *LONG_HEARTBEAT)
        cluster.join("m2", "manager")
        cluster.join("w1", "worker")
        cluster.serve("web", 1, 8080, "m1", "--constraint", "node.hostname==w1")
        (task,) = cluster.wait_running("web", 1)

        update(of_worker)
        cluster.pyswarm("m1", "node", "promote", "w1")
        wait_for("w1 is a manager", ignoring_errors(lambda: reachable_managers(cluster, "w1") == set(daemons)))
        for name in ("m2", "m1"):
            cluster.pyswarm("w1", "node", "demote", name)
            wait_for(
                f"{name} is a worker", ignoring_errors(lambda name=name: name not in reachable_managers(cluster, "w1"))
            )
        cluster.check_runs_tasks("w1", manager="w1")
        metrics = cluster.host("w1").run("busybox", "wget", "-qO-", "http://127.0.0.1:9377/metrics").stdout
        assert b"swarm_manager_leader 1" in metrics

        assert [item["ID"] for item in cluster.running("web", "w1")] == [task["ID"]]
        assert {name: cluster.daemon(name) for name in daemons} == daemons
        assert [name for name in daemons if "the next version" in log_of(cluster, name)] == []
