"""Docker Swarm and pyswarm on the same hosts, so that a fault hits both at the same moment."""

import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.tools.dev import Host
from tests.support.lab.cluster import ENGINE_SOCKET, Cluster
from tests.support.lab.swarm import both_clusters
from tests.support.servers.engine_api import EngineApi
from tests.support.spec_edges.samples import IMAGE

NETWORK = "back"
_ANSWER_SECONDS = 15


@dataclass
class Side:
    """One of the two clusters. The `docker` command operates both, and only its socket differs."""

    name: str
    socket: str
    subnet: str
    port: int
    cluster: Cluster
    services: list[str] = field(default_factory=list)
    earlier_containers: set[str] = field(default_factory=set)
    """The ids of the containers that ran before the present event."""

    @property
    def hosts(self) -> list[Host]:
        """The hosts that have power."""
        return [host for host in self.cluster.hosts if host.pid is not None]

    @property
    def managers(self) -> list[Host]:
        """The managers that have power."""
        return [host for host in self.hosts if host.name.startswith("m")]

    def docker(self, command: str, on: Host | None = None) -> str:
        """Run a command, by default on a manager, and return its output. Raises LabError if it fails."""
        done = (on or self.managers[0]).run(
            "docker", f"--host=unix://{self.socket}", *shlex.split(command), timeout=120
        )
        return done.stdout.decode().strip()

    def ask(self, command: str, on: Host | None = None) -> list[str] | None:
        """Return the lines of a command's output, or None if it fails, hangs, or no manager has power."""
        if on is None and not self.managers:
            return None
        words = ("timeout", str(_ANSWER_SECONDS), "docker", f"--host=unix://{self.socket}", *shlex.split(command))
        done = (on or self.managers[0]).run(*words, check=False)
        return None if done.returncode else done.stdout.decode().splitlines()

    def create(self, service: str, flags: str, script: str) -> None:
        """Create a service that runs the shell script, without waiting for its tasks."""
        labels = f"--container-label side={self.name} --container-label service={service}"
        usual = f"--detach --no-resolve-image --endpoint-mode dnsrr --network {NETWORK} --stop-grace-period 1s"
        self.docker(f"service create --name {service} {usual} {labels} {flags} {IMAGE} sh -c {shlex.quote(script)}")
        self.services.append(service)

    def update(self, service: str, flags: str) -> None:
        self.docker(f"service update --detach --no-resolve-image {flags} {service}")

    def containers(self, service: str, host: Host | None = None) -> list[dict[str, Any]]:
        """Return the service's running containers on the host, or on all hosts that have power."""
        labels = [f"side={self.name}", f"service={service}"]
        engines = [EngineApi(each.path(ENGINE_SOCKET)) for each in ([host] if host else self.hosts)]
        return [container for engine in engines for container in engine.containers(all=False, label=labels)]

    def remember_containers(self) -> None:
        self.earlier_containers = {found["Id"] for service in self.services for found in self.containers(service)}


@dataclass
class Both:
    swarm: Side
    pyswarm: Side

    def __iter__(self) -> Iterator[Side]:
        return iter((self.swarm, self.pyswarm))

    def host(self, name: str) -> Host:
        return self.swarm.cluster.host(name)

    def docker(self, command: str) -> None:
        for side in self:
            side.docker(command)

    def power_off(self, *names: str) -> None:
        for name in names:
            self.host(name).poweroff()

    def power_on(self, *names: str) -> None:
        for name in names:
            self.host(name).poweron()
        for name in names:
            self.host(name).wait_for_engine()

    @contextmanager
    def cut_link(self, first: str, second: str) -> Iterator[None]:
        """Drop all packets between two hosts until the block ends. Both still reach all other hosts."""
        self._change_rules("--insert", self.host(first), self.host(second))
        yield
        self._change_rules("--delete", self.host(first), self.host(second))

    def _change_rules(self, change: str, first: Host, second: Host) -> None:
        for host, peer in ((first, second), (second, first)):
            host.run("iptables", change, "INPUT", "--source", peer.address, "--jump", "DROP")


@contextmanager
def both_sides(managers: int, workers: int) -> Iterator[Both]:
    """Create hosts that are nodes of both clusters, which have their default settings and one network each."""
    with both_clusters(managers, workers) as (_, cluster):
        for host in cluster.hosts:
            host.run("docker", "tag", "busybox", IMAGE)
        both = Both(
            swarm=Side("swarm", ENGINE_SOCKET, "10.61.0.0/24", 8061, cluster),
            pyswarm=Side("pyswarm", DEFAULT_SOCKET, "10.62.0.0/24", 8062, cluster),
        )
        for side in both:
            side.docker(f"network create --driver overlay --subnet {side.subnet} {NETWORK}")
        yield both
