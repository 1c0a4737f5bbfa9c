"""Opens connections between containers, with the programs of their image, busybox."""

import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

from pyswarm.tools.dev import Host
from tests.support.lab.cluster import Cluster, ignoring_errors
from tests.support.waiting import wait_for

ANSWER, ECHO = 80, 90
SERVER = (
    *("busybox", "sh", "-c"),
    f"nc -ll -p {ECHO} -e sh -c 'hostname; exec cat' & exec nc -ll -p {ANSWER} -e hostname",
)
"""The image and command of a server. On port 80, the server sends its host name and closes the connection. On port 90,
the server sends its host name, and then sends back all data that it receives."""
ASK = f"echo $(timeout 9 nc -w 5 {{}} {ANSWER} 2>&1 </dev/null || echo failed)"
"""A shell command that prints the host name of a container with SERVER, or a line that ends with `failed`."""
TIMED_OUT = "nc: timed out failed"
"""The output of ASK if nothing answers to the attempt to connect."""


def python(code: str, *arguments: str) -> tuple[str, ...]:
    """Return the command line for Python code that can import the package `tests`."""
    return "env", f"PYTHONPATH={Path(__file__).parents[3]}", sys.executable, "-c", code, *arguments


class Container:
    """A running container. Its methods do not need the engine, so they work while the engine is stopped."""

    def __init__(self, host: Host, container_id: str, pid: int = 0) -> None:
        self.id = container_id
        self.host = host
        self.pid = str(pid or int(host.run("docker", "inspect", "-f", "{{.State.Pid}}", container_id).stdout))

    def begin(self, script: str) -> subprocess.Popen[bytes]:
        """Start a shell script in the container, and return its process with pipes."""
        command = self.host.command("nsenter", "-t", self.pid, "-m", "-n", "--", "sh", "-c", script)
        return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)

    def python(self, code: str, *arguments: str) -> list[str]:
        """Return the command line that runs `code` in the container's network, with the Python of this machine."""
        return self.host.command("nsenter", "-t", self.pid, "-n", "--", *python(code, *arguments))

    def run(self, script: str) -> list[str]:
        """Run a shell script in the container, and return the lines of its output."""
        with self.begin(script) as process:
            return process.communicate()[0].decode().splitlines()

    def ask(self, name: str, count: int = 1) -> set[str]:
        """Open `count` connections to `name`. Return the different responses and errors."""
        return set(self.run(f"for i in $(seq {count}); do {ASK.format(name)}; done"))

    def resolve(self, name: str) -> set[str]:
        """Return the addresses of `name`."""
        return set(self.run(f"nslookup {name} | sed -n 's/^Address: //p'"))

    def reached(self, targets: Iterable[tuple[str, int]]) -> set[tuple[str, int]]:
        """Return the targets that accept a connection. A target is a name or an address, and a port."""
        tries = [f"(nc -w 2 {name} {port} -e true && echo {name} {port}) 2>/dev/null &" for name, port in targets]
        return {(name, int(port)) for name, port in map(str.split, self.run("\n".join([*tries, "wait"])))}


class Talk:
    """An open connection to a container with SERVER."""

    def __init__(self, client: Container, name: str) -> None:
        self._process = client.begin(f"exec nc {name} {ECHO}")
        self.server = self._read()
        """The short ID of the server's container."""

    def continues(self) -> bool:
        """Send a line, and wait for the response or the end of the connection. Return whether there is a response."""
        assert self._process.stdin is not None
        try:
            self._process.stdin.write(b"still here\n")
        except BrokenPipeError:
            return False
        return self._read() == "still here"

    def close(self) -> None:
        self._process.kill()
        with self._process:  # closes the pipes, which ends nc
            pass

    def _read(self) -> str:
        assert self._process.stdout is not None
        return self._process.stdout.readline().decode().strip()


def containers(cluster: Cluster, service: str, count: int) -> list[Container]:
    """Wait until the service has `count` running containers, and return them, in the order of their hosts."""

    def running() -> list[tuple[Host, str]]:
        label = [f"com.docker.swarm.service.name={service}"]
        hosts = [host for host in cluster.hosts if host.pid is not None]
        ids = [(host, cluster.containers(host.name, label=label)) for host in hosts]
        found = [(host, container_id[:12]) for host, own in ids for container_id in own]
        return found if len(found) == count else []

    return [Container(*item) for item in wait_for(f"{count} containers of {service}", ignoring_errors(running))]


def task_containers(cluster: Cluster, service: str, count: int) -> list[Container]:
    """Like `containers`, but ask the manager m1. This also works for hosts without an engine."""
    names = {node["ID"]: name for name, node in cluster.nodes().items()}
    found = [
        (names[task["NodeID"]], task["Status"]["ContainerStatus"]) for task in cluster.wait_running(service, count)
    ]
    found.sort(key=lambda item: item[0])
    return [Container(cluster.host(name), status["ContainerID"][:12], status["PID"]) for name, status in found]
