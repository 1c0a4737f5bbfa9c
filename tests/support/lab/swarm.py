"""A real Docker Swarm in the engines of the lab's hosts, with a pyswarm cluster beside it.

The lab's kernel may lack IPVS. So Swarm's services need ports with `mode: host`, and `endpoint_mode: dnsrr`.
"""

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from pyswarm.client.connection import Client
from pyswarm.client.migration.clusters import EngineClient
from tests.support.lab.cluster import ENGINE_SOCKET, SERVE, Cluster, ignoring_errors, new_hosts
from tests.support.waiting import wait_for


class Swarm:
    """Docker Swarm on the hosts of `cluster`: m1, m2, ... are managers, and w1, w2, ... are workers."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster

    def api(self, name: str = "m1") -> Client:
        """Return a client of the host's engine."""
        return EngineClient(f"unix://{self.cluster.host(name).path(ENGINE_SOCKET)}")

    def docker(self, name: str, *arguments: str, check: bool = True, input: bytes | None = None) -> str:
        """Run the docker command against the host's engine, and return its output."""
        command = ("docker", "--host", f"unix://{ENGINE_SOCKET}", *arguments)
        done = self.cluster.host(name).run(*command, check=check, input=input, timeout=120)
        return (done.stdout + done.stderr).decode()

    def form(self, *settings: str) -> None:
        """Create the Swarm. `settings` are flags of `docker swarm init`."""
        first, *others = self.cluster.hosts
        self.docker(first.name, "swarm", "init", "--advertise-addr", first.address, *settings)
        tokens = self.api().get("/swarm")["JoinTokens"]
        for host in others:
            token = tokens["Manager" if host.name.startswith("m") else "Worker"]
            self.docker(host.name, "swarm", "join", "--token", token, f"{first.address}:2377")
        wait_for(
            "Swarm's nodes are ready",
            lambda: [node["Status"]["State"] for node in self.api().get("/nodes")] == ["ready"] * (1 + len(others)),
        )

    def nodes(self) -> dict[str, Any]:
        return {node["Description"]["Hostname"]: node for node in self.api().get("/nodes")}

    def deploy(self, stack: str, file: Path | Mapping[str, Any]) -> None:
        """Deploy a compose file, or its contents, without waiting for the tasks."""
        path, text = (str(file), None) if isinstance(file, Path) else ("-", json.dumps(file).encode())
        self.docker("m1", "stack", "deploy", "--resolve-image=never", "-c", path, stack, input=text)

    def running(self, service: str) -> list[Any]:
        """Return the service's tasks that run, also those that are to stop."""
        tasks = self.api().get("/tasks", {"filters": {"service": {service: True}}})
        return [task for task in tasks if task["Status"]["State"] == "running"]

    def wait_running(self, service: str, count: int) -> list[Any]:
        wait_for(
            f"{count} running tasks of {service} in Swarm", ignoring_errors(lambda: len(self.running(service)) == count)
        )
        return self.running(service)


def web_service(port: int = 0, **keys: Any) -> dict[str, Any]:
    """Return a service for a compose file, whose tasks answer HTTP requests with their host names.

    With `port`, each node runs a task, which has this port of its host. `keys` are further keys of the service.
    """
    service = {"image": "busybox", "command": ["sh", "-c", SERVE], "stop_grace_period": "1s", **keys}
    service["deploy"] = {"endpoint_mode": "dnsrr", **({"mode": "global"} if port else {}), **keys.get("deploy", {})}
    if port:
        service["ports"] = [{"target": 80, "published": port, "mode": "host"}]
    return service


@contextmanager
def new_swarm(managers: int, workers: int, on_disk: bool = False) -> Iterator[Swarm]:
    """Create hosts that run only Swarm, and remove them when the block ends."""
    with new_hosts(managers, workers, on_disk) as cluster:
        swarm = Swarm(cluster)
        swarm.form()
        yield swarm


@contextmanager
def both_clusters(managers: int, workers: int, on_disk: bool = False) -> Iterator[tuple[Swarm, Cluster]]:
    """Create hosts that are nodes of Swarm and of pyswarm, with the same roles in both."""
    with new_swarm(managers, workers, on_disk) as swarm:
        swarm.cluster.form()
        yield swarm, swarm.cluster
