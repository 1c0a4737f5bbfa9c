"""Creates services and backup targets on a cluster of the lab, reads its status, and replaces its hosts."""

import hashlib
import json
from pathlib import Path
from typing import Any

from tests.support.lab.cluster import CONFIG, HOST_NETWORK, Cluster
from tests.support.servers.repositories import CREDENTIALS, new_repository

GATEWAY = str(CONFIG.subnet[1])
"""This machine's address in the lab's network."""
QUICK = ("--stop-grace-period", "0s", "--restart-delay", "1s")


def add_target(cluster: Cluster, folder: Path, *repositories: str) -> Path:
    """Create a target with the folder's name, whose repositories open quickly. Return a file with its credentials."""
    for name in repositories:
        new_repository(folder / name)
    cluster.pyswarm("m1", "secret", "create", folder.name, "-", input=CREDENTIALS)
    cluster.pyswarm("m1", "volume", "target", "create", "--secret", folder.name, folder.name, str(folder))
    (file := folder.with_suffix(".env")).write_bytes(CREDENTIALS)
    return file


def create(cluster: Cluster, name: str, script: str, *flags: str) -> None:
    flags += () if "--publish" in flags else HOST_NETWORK
    cluster.pyswarm(
        "m1", "service", "create", "--detach", "--name", name, *QUICK, *flags, "busybox", "sh", "-c", script
    )


def status(cluster: Cluster, manager: str = "m1") -> tuple[int, Any]:
    """Return the exit code and the JSON of `pyswarm status`."""
    done = cluster.host(manager).run("pyswarm", "status", "--format", "json", check=False)
    assert done.stdout, done.stderr
    return done.returncode, json.loads(done.stdout)


def replace_hosts(cluster: Cluster) -> None:
    """Delete all hosts with their disks, and create empty ones with the same names and addresses."""
    managers = sum(host.name.startswith("m") for host in cluster.hosts)
    workers = len(cluster.hosts) - managers
    cluster.lab.down()
    cluster.lab.up(managers, workers)


def fingerprint(folder: Path) -> dict[Path, str]:
    """Return a value that changes with each write in the folder, also if its file is deleted again."""
    return {
        path: hashlib.sha256(path.read_bytes()).hexdigest() if path.is_file() else str(path.stat().st_mtime_ns)
        for path in folder.rglob("*")
    }
