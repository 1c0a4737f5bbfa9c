"""Runs `pyswarm migrate move` and `back`, kills them, and watches what the engines start."""

import json
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import count, pairwise
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any, NamedTuple

from tests.support.lab.cluster import ENGINE_SOCKET, Cluster, end
from tests.support.lab.databases import DATA, IMAGE, PASSWORD, Database
from tests.support.lab.swarm import Swarm
from worker.executor.labels import TASK_LABEL

KILLED = 137
_PORTS = count(5432)
_KILLING = """
import os, sys
from pyswarm.client.connection import Client
from pyswarm.__main__ import main

left, post = int(sys.argv.pop(1)), Client.post

def counted(*arguments, **keywords):
    global left
    result = post(*arguments, **keywords)
    left -= 1
    if not left:
        os.kill(os.getpid(), 9)
    return result

Client.post = counted
main()
"""


def migrate(cluster: Cluster, *arguments: str, check: bool = True) -> str:
    """Run the command on m1, and return its output. Without `check`, the command must fail."""
    done = cluster.host("m1").run("pyswarm", "migrate", *arguments, check=False, timeout=900)
    output = (done.stdout + done.stderr).decode()
    print(f"$ pyswarm migrate {' '.join(arguments)}\n{output}", file=sys.stderr)
    assert (done.returncode == 0) is check, output
    return output


def deploy_database(swarm: Swarm, stack: str, **others: Any) -> Database:
    """Start a database without a constraint on w1, and copy it. m1 has an empty volume of the same name."""
    port = next(_PORTS)
    db = {
        "image": IMAGE,
        "environment": {"POSTGRES_PASSWORD": PASSWORD, "PGDATA": DATA},
        "volumes": [f"data:{DATA}"],
        "ports": [{"target": 5432, "published": port, "mode": "host"}],
        "stop_signal": "SIGINT",
        "deploy": {"endpoint_mode": "dnsrr", "restart_policy": {"delay": "1s"}},
    }
    swarm.docker("m1", "volume", "create", f"{stack}_data")
    swarm.docker("m1", "node", "update", "--availability", "pause", "m1")
    swarm.deploy(stack, {"version": "3.8", "services": {"db": db, **others}, "volumes": {"data": {}}})
    for name in ("db", *others):
        swarm.wait_running(f"{stack}_{name}", 1)
    swarm.docker("m1", "node", "update", "--availability", "active", "m1")
    database = Database(swarm.cluster, port)
    database.create_table()
    migrate(swarm.cluster, "copy")
    return database


def migrate_until(cluster: Cluster, changes: int, *arguments: str) -> bool:
    """Kill the command right after this number of changes to the clusters. Return False if it has ended before."""
    command = (sys.executable, "-c", _KILLING, str(changes), "migrate", *arguments)
    done = cluster.host("m1").run(*command, check=False, timeout=900)
    output = (done.stdout + done.stderr).decode()
    print(f"$ pyswarm migrate {' '.join(arguments)}  # killed after {changes} changes\n{output}")
    assert done.returncode in (0, -9, KILLED), output
    return done.returncode != 0


class Run(NamedTuple):
    """The life of a container. Times are in seconds since the epoch."""

    host: str
    cluster: str
    start: float
    end: float = float("inf")


@contextmanager
def recording_runs(swarm: Swarm, service: str) -> Iterator[list[Run]]:
    """Record the containers that start for the service in either cluster, and those that run at the beginning.

    The list is filled when the block ends. Fails if two of them have run at the same time.
    """
    label, runs = f"com.docker.swarm.service.name={service}", {}
    found: list[Run] = []
    flags = ("--since", str(time.time()), "--format", "{{json .}}", "--filter", f"label={label}")
    with ExitStack() as stack:
        files = {}
        for host in swarm.cluster.hosts:
            for entry in swarm.api(host.name).get("/containers/json", {"filters": {"label": {label: True}}}):
                runs[entry["Id"]] = Run(host.name, _cluster_of(entry["Labels"]), 0)
            files[host.name] = stack.enter_context(TemporaryFile())
            command = host.command("docker", "--host", f"unix://{ENGINE_SOCKET}", "events", *flags)
            stack.callback(end, subprocess.Popen(command, stdout=files[host.name]))
        yield found
        for name, file in files.items():
            for event in map(json.loads, Path(f"/proc/self/fd/{file.fileno()}").read_text().splitlines()):
                container, at = event["Actor"]["ID"], event["timeNano"] / 1e9
                if event["Action"] == "start":
                    runs[container] = Run(name, _cluster_of(event["Actor"]["Attributes"]), at)
                elif event["Action"] == "die" and container in runs:
                    runs[container] = runs[container]._replace(end=at)
    found.extend(sorted(runs.values(), key=lambda run: run.start))
    for earlier, later in pairwise(found):
        assert earlier.end <= later.start, f"{service} has run twice: {earlier}, {later}"


def _cluster_of(labels: Any) -> str:
    return "pyswarm" if TASK_LABEL in labels else "Swarm"
