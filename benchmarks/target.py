"""A cluster to measure: pyswarm or Docker's swarm mode. Both have the same API."""

import os
import signal
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

import psutil

from core.errors import PyswarmError
from pyswarm.client.connection import Client
from pyswarm.tools.dev import Host, Lab

TIMEOUT = 120.0


class AnyClient(Client):
    """A client that also accepts the socket of a Docker Engine, which pyswarm's commands refuse."""

    def _check_engine(self) -> None:
        pass


def engine_of(host: Host) -> Client:
    return AnyClient(f"unix://{host.path('/run/docker.sock')}", "v1.41")


class Target(ABC):
    """A cluster on the lab's hosts. The managers are m1, m2 and so on, and the workers w1, w2 and so on. The
    constructor forms the cluster."""

    name = ""
    socket = ""
    version = "v1.44"
    processes: tuple[str, ...] = ()
    """Texts in the command lines of the processes to measure."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.hosts = lab.hosts
        self.form()

    def form(self) -> None:
        first, *others = self.hosts
        address = f"{first.address}:2377"
        own = {"ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": first.address}
        self.api(first).post("/swarm/init", {**own, "Spec": {"EncryptNetworks": False}})  # as Swarm's networks are
        for host in others:
            tokens = self.api(first).get("/swarm")["JoinTokens"]
            body = {
                "ListenAddr": "0.0.0.0:2377",
                "AdvertiseAddr": host.address,
                "RemoteAddrs": [address],
                "JoinToken": tokens["Manager" if host.name.startswith("m") else "Worker"],
            }
            self.api(host).post("/swarm/join", body)
        self.wait(lambda: self.count_ready() == len(self.hosts))

    def api(self, host: Host) -> Client:
        return AnyClient(f"unix://{host.path(self.socket)}", self.version)

    def kill_daemon(self, host: Host) -> None:
        os.kill(self.pids(host)[0], signal.SIGKILL)

    def stall_daemon(self, host: Host, seconds: float) -> None:
        """Suspend the daemon, which is `dockerd` for Docker's swarm mode. Its containers keep running."""
        daemon = self.pids(host)[0]
        os.kill(daemon, signal.SIGSTOP)
        try:
            time.sleep(seconds)
        finally:
            os.kill(daemon, signal.SIGCONT)

    @abstractmethod
    def start_daemon(self, host: Host) -> None: ...

    def pids(self, host: Host) -> list[int]:
        """Return the ids of the measured processes, with the daemon's id first."""
        found = host.processes()
        return [pid for part in self.processes for pid, command in found.items() if part in command]

    def leader(self) -> Host:
        def ask() -> Host | None:
            for host in self.hosts:
                if host.pid is None or not host.name.startswith("m"):
                    continue
                try:
                    nodes = self.api(host).get("/nodes")
                except PyswarmError:
                    continue
                for node in nodes:
                    if (node.get("ManagerStatus") or {}).get("Leader"):
                        return self.lab.host(node["Description"]["Hostname"])
            return None

        return self.wait(ask)

    def count_ready(self) -> int:
        nodes = self.api(self.hosts[0]).get("/nodes")
        return sum(node["Status"]["State"] == "ready" for node in nodes)

    def create(self, api: Client, name: str, replicas: int, **extra: Any) -> str:
        spec = {
            "Name": name,
            "TaskTemplate": {
                "ContainerSpec": {
                    "Image": "busybox:latest",
                    "Args": ["sleep", "100000"],
                    "StopGracePeriod": 1_000_000_000,
                },
                **extra,
            },
            "Mode": {"Replicated": {"Replicas": replicas}},
        }
        created: str = api.post("/services/create", spec)["ID"]
        return created

    def tasks(self, api: Client, service: str) -> list[Any]:
        found: list[Any] = api.get("/tasks", {"filters": {"service": {service: True}}})
        return found

    def running(self, api: Client, service: str) -> int:
        return sum(
            task["Status"]["State"] == "running" and task["DesiredState"] == "running"
            for task in self.tasks(api, service)
        )

    def remove(self, api: Client, service: str) -> None:
        api.delete(f"/services/{service}")
        # The API refuses a filter with the id of a removed service, so this request has no filter.
        self.wait(lambda: all(task["ServiceID"] != service for task in api.get("/tasks")))

    def wait(self, condition: Callable[[], Any], pause: float = 0.01) -> Any:
        end = time.monotonic() + TIMEOUT
        while True:
            try:
                if value := condition():
                    return value
            except PyswarmError, OSError:
                pass
            if time.monotonic() > end:
                raise TimeoutError(f"{self.name} did not reach the expected state within {TIMEOUT:g} s")
            time.sleep(pause)


class Pyswarm(Target):
    name = "pyswarm"
    socket = "/run/pyswarm/pyswarm.sock"
    processes = ("pyswarm daemon", "ingress.relay")

    def form(self) -> None:
        for host in self.hosts:
            self.start_daemon(host)
            self.wait(lambda host=host: self.api(host).is_up())
        super().form()

    def start_daemon(self, host: Host) -> None:
        host.start_daemon()


class DockerSwarm(Target):
    name = "docker"
    socket = "/run/docker.sock"
    version = "v1.41"
    processes = ("dockerd --host",)

    def start_daemon(self, host: Host) -> None:
        Path(host.path("/run/docker.pid")).unlink(missing_ok=True)
        host.start_engine()
        host.wait_for_engine()


def all_pids(host: Host) -> set[int]:
    """Return the ids of the host's daemons and monitors, including the engine's."""
    return {pid for pid in host.processes() if pid != host.pid}


def cpu_seconds(pids: Iterable[int]) -> float:
    """Return the CPU time of the processes, and of the programs that they have run."""
    total = 0.0
    for pid in pids:
        with suppress(psutil.NoSuchProcess):  # a short command of a daemon
            total += sum(psutil.Process(pid).cpu_times()[:4])
    return total


def megabytes(pids: Iterable[int]) -> float:
    """Return the processes' memory with each mapped file once, as on a machine of their own. PSS would divide it."""
    anonymous, files = 0, dict[tuple[str, str], int]()
    for pid in pids:
        with suppress(psutil.NoSuchProcess):  # a short command of a daemon
            for part in psutil.Process(pid).memory_maps(grouped=False):
                key = (part.path, part.perms)
                anonymous += part.anonymous
                files[key] = max(files.get(key, 0), part.rss - part.anonymous)
    return (anonymous + sum(files.values())) / 1e6
