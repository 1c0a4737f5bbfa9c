"""Controls a cluster on the lab's hosts. Each host has its own network namespace and engine."""

import os
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from http.client import HTTPConnection, HTTPException
from ipaddress import IPv4Network
from pathlib import Path
from socket import create_connection
from threading import current_thread, main_thread
from typing import Any

import psutil
import pytest

from core.errors import PyswarmError
from core.host_port import parse_host_port
from pyswarm.client.connection import Client
from pyswarm.client.lookups import manager_address
from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.daemon.config import NATIVE_SOCKET
from pyswarm.daemon.node.state import DEFAULT_STATE_DIR
from pyswarm.tools.dev import Host, Lab, LabConfig, LabError
from pyswarm.tools.dev.init import ENGINE_SOCKET
from tests.support.commands.pyswarm_here import pyswarm
from tests.support.servers.engine_api import EngineApi
from tests.support.waiting import wait_for

SERVE = "mkdir -p /www && hostname > /www/index.html && exec httpd -f -p 80 -h /www"
_WORKER = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
NUMBER = int(os.environ.get("PYSWARM_TEST_LAB", "81")) + _WORKER
"""Parallel test runs and their workers need different numbers."""
CONFIG = LabConfig(
    name=f"pstest{NUMBER}", root=Path(f"/var/lib/pyswarm-test{NUMBER}"), subnet=IPv4Network(f"10.213.{NUMBER}.0/24")
)

_LOG_LINES = 40
_CALLS = (
    *(
        "ca",
        "config",
        "info",
        "join-token",
        "leave",
        "metrics",
        "network",
        "node",
        "path",
        "router",
        "secret",
        "service",
        "stack",
    ),
    *("stats", "swarm", "unlock", "unlock-key", "update", "volume"),
)
HOST_NETWORK = ("--network", "host")
"""For services whose network does not matter: containers without a network of their own take half the CPU time."""
SLOW_HEARTBEAT = ("--dispatcher-heartbeat", "3s")
"""Keeps a busy node ready under a leader of an earlier version, which stops the tasks of a node that is down."""
LONG_HEARTBEAT = ("--dispatcher-heartbeat", "20s")
"""Keeps a node ready while its daemon restarts, so that its tasks get no replacements."""
PLAIN_NETWORKS = "--no-encrypt-networks"
"""For tests of the plain packets between nodes, and for comparisons with Docker Swarm."""
SWARM_POLICY = ("--release-policy", "swarm", "--release-history", "0")
"""The settings of an upgraded cluster, which deploys like Docker Swarm."""
SILENCE = 10.0
"""A node is down after this many seconds without a heartbeat, also with `SLOW_HEARTBEAT`."""


class Cluster:
    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self._sources: dict[str, Path] = {}
        """The folder with the code of each daemon that runs another version, by its host."""

    def host(self, name: str) -> Host:
        return self.lab.host(name)

    @property
    def hosts(self) -> list[Host]:
        return self.lab.hosts

    def api(self, name: str) -> Client:
        client = Client(f"unix://{self.host(name).path(DEFAULT_SOCKET)}")
        client.accept_older_daemon()
        return client

    def pyswarm(self, name: str, *arguments: str, check: bool = True, input: bytes | None = None) -> str:
        """Run a pyswarm command on the host, and return its output.

        Commands that only call the daemon run in this process, because a new process would take much longer.
        """
        source = self._sources.get(name)  # this version's command would refuse that daemon
        if source is None and arguments[0] in _CALLS and current_thread() is main_thread():
            socket = self.host(name).path(DEFAULT_SOCKET)
            result = pyswarm(shlex.join(("--host", f"unix://{socket}", *arguments)), (input or b"").decode())
            if check and result.exit:
                raise LabError(f"{name}: pyswarm {shlex.join(arguments)} failed ({result.exit}): {result.stderr}")
            return result.stdout + result.stderr
        program = ("pyswarm",) if source is None else ("env", f"PYTHONPATH={source}", "pyswarm")
        done = self.host(name).run(*program, *arguments, check=check, input=input, timeout=120)
        return (done.stdout + done.stderr).decode()

    def dev(self, *arguments: str) -> None:
        """Run `pyswarm dev` on this machine, not on a host of the lab."""
        with self.start_dev(*arguments) as process:
            output = process.communicate()[0]
        assert process.returncode == 0, output

    def start_dev(self, *arguments: str) -> subprocess.Popen[str]:
        """Start `pyswarm dev` on this machine. Its standard output includes its errors."""
        config = self.lab.config
        own = {"NAME": config.name, "ROOT": str(config.root), "SUBNET": str(config.subnet)}
        environment = os.environ | {f"PYSWARM_DEV_{key}": value for key, value in own.items()}
        command = [sys.executable, "-m", "pyswarm", "dev", *arguments]
        return subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def init(self, name: str = "m1", *arguments: str) -> None:
        self.pyswarm(name, "init", "--advertise-addr", self.host(name).address, *arguments)

    def token(self, role: str, manager: str = "m1") -> str:
        token: str = self.api(manager).get("/swarm")["JoinTokens"][role.capitalize()]
        return token

    def join(self, name: str, role: str, manager: str = "m1", detach: bool = False, **fields: str) -> None:
        """Join a host to the cluster through the API, because the command takes longer. `fields` are further fields of
        the request. With `detach`, do not wait for the node's first handshake; `wait_ready` does that.

        The node advertises an interface, not an address, so its address may change. A hardened host advertises its
        labelled address.
        """
        self.start_daemons(name)
        port = parse_host_port(manager_address(self.api(manager))).port
        remotes, token = [f"{self.host(manager).address}:{port}"], self.token(role, manager)
        request = {"RemoteAddrs": remotes, "JoinToken": token, "AdvertiseAddr": self._advertised(name), **fields}
        self.api(name).post("/swarm/join", request, {"detach": detach})

    def _advertised(self, name: str) -> str:
        host = self.host(name)
        return host.address if host.hardened else "eth0"

    def start_daemons(self, *names: str) -> None:
        """Start the daemons that do not run, and wait until all answer."""
        for name in names:
            if not self.api(name).is_up():
                self.host(name).start_daemon()
        for name in names:
            wait_for(f"the daemon of {name} answers", self.api(name).is_up)

    def start_daemon_from(self, source: Path, name: str) -> None:
        """Start the host's daemon with the code in the folder `source`, and wait until it answers.

        Until `stop_daemon`, the method `pyswarm` runs this host's commands with that code too.
        """
        self._sources[name] = source
        start = f"from pyswarm.daemon.launch import detached; detached({DEFAULT_SOCKET!r})"
        self.host(name).run("env", f"PYTHONPATH={source}", sys.executable, "-P", "-c", start)
        wait_for(f"the daemon of {name} answers", self.api(name).is_up)

    def form(self, *settings: str, hosts: Sequence[Host] = ()) -> None:
        """Create a cluster of `hosts`, by default of all: m1, m2, ... are managers, and w1, w2, ... are workers."""
        names = [host.name for host in hosts or self.hosts]
        self.start_daemons(*names)
        self.pyswarm("m1", "init", "--advertise-addr", self._advertised("m1"), *settings)
        for name in names[1:]:
            self.join(name, "manager" if name.startswith("m") else "worker", detach=True)
        self.wait_ready(len(names))

    def form_from(self, source: Path, *settings: str, hosts: Sequence[Host] = ()) -> None:
        """Like `form`, but the daemons have the code in the folder `source`."""
        for host in hosts or self.hosts:
            self.start_daemon_from(source, host.name)
        self.form(*settings, hosts=hosts)

    def nodes(self, manager: str = "m1") -> dict[str, Any]:
        return {node["Description"]["Hostname"]: node for node in self.api(manager).get("/nodes")}

    def wait_ready(self, count: int, manager: str = "m1") -> None:
        def ready() -> bool:
            found = [node for node in self.nodes(manager).values() if node["Status"]["State"] == "ready"]
            return len(found) == count and not any(node.get("AwaitsHandshake") for node in found)

        wait_for(f"{count} ready nodes", ignoring_errors(ready))

    def sessions(self, manager: str, node: str = "") -> int:
        """Return how many sessions the manager has opened so far: with `node`, or with all nodes."""
        lines = self.host(manager).path("/var/log/pyswarm.log").read_text().splitlines()
        return sum("node registered" in line and f"hostname={node}" in line for line in lines)

    def leader(self) -> str:
        def ask() -> str:
            for host in self.hosts:
                if host.pid is None or not host.name.startswith("m"):
                    continue
                try:
                    nodes = self.nodes(host.name)
                except PyswarmError, OSError:  # ask the next manager
                    continue
                for name, node in nodes.items():
                    if (node.get("ManagerStatus") or {}).get("Leader"):
                        return name
            return ""

        return wait_for("a leader", ask)

    def serve(self, service: str, replicas: int, port: int, manager: str = "m1", *arguments: str) -> None:
        """Create a service whose tasks answer HTTP requests with their host names."""
        flags = ("--replicas", str(replicas), "--publish", f"{port}:80", "--restart-delay", "0s")
        flags += ("--stop-grace-period", "1s")  # the server ignores SIGTERM
        self.pyswarm(manager, "service", "create", "--name", service, *flags, *arguments, "busybox", "sh", "-c", SERVE)

    def tasks(self, service: str, manager: str = "m1", **filters: str) -> list[Any]:
        wanted = {"service": {service: True}, **{key.replace("_", "-"): {v: True} for key, v in filters.items()}}
        found: list[Any] = self.api(manager).get("/tasks", {"filters": wanted})
        return found

    def running(self, service: str, manager: str = "m1") -> list[Any]:
        return [
            task
            for task in self.tasks(service, manager, desired_state="running")
            if task["Status"]["State"] == "running"
        ]

    def wait_running(self, service: str, count: int, manager: str = "m1") -> list[Any]:
        def enough() -> list[Any]:
            found = self.running(service, manager)
            return found if len(found) == count else []

        return wait_for(f"{count} running tasks of {service}", ignoring_errors(enough))

    def check_runs_tasks(self, name: str, manager: str = "m1") -> None:
        """Run a job on the node `name`, and remove it. A node may be shown as ready while its daemon is stopped."""
        job = ("--name", "probe", "--mode", "replicated-job", "--constraint", f"node.hostname=={name}", *HOST_NETWORK)
        self.pyswarm(manager, "service", "create", "--detach", *job, "busybox", "true")
        wait_for(
            f"a job completes on {name}",
            ignoring_errors(lambda: "complete" in {task["Status"]["State"] for task in self.tasks("probe", manager)}),
        )
        self.pyswarm(manager, "service", "rm", "probe")

    def answers(self, host: Host, port: int, count: int) -> set[str]:
        """Send requests until there are `count` different responses."""
        seen: set[str] = set()

        def ask() -> bool:
            if response := fetch(host.address, port):
                seen.add(response)
            return len(seen) >= count

        wait_for(f"{count} different answers from {host.name}:{port}", ask)
        return seen

    def containers(self, name: str, all: bool = False, **filters: list[str]) -> list[str]:
        """Return the ids of the host's running containers. `all` includes those that do not run."""
        host = self.host(name)
        engine = EngineApi(host.path(str(DEFAULT_STATE_DIR / NATIVE_SOCKET) if host.native else ENGINE_SOCKET))
        try:
            return [container["Id"] for container in engine.containers(all, **filters)]
        except OSError as error:
            raise LabError(f"the engine of {name} does not answer: {error}") from None

    def daemon(self, name: str) -> int:
        """Return the daemon's process id on this machine. On the host `name`, the id is different."""
        for pid, command in self.host(name).processes().items():
            if " daemon" in command and "pyswarm" in command:
                return pid
        raise AssertionError(f"no daemon runs on {name}")

    def stop_daemon(self, name: str, number: signal.Signals = signal.SIGTERM) -> None:
        self._sources.pop(name, None)
        os.kill(self.daemon(name), number)
        wait_for(
            f"the daemon on {name} has ended",
            lambda: not any(" daemon" in c for c in self.host(name).processes().values()),
        )
        # A killed process loses its command line before its sockets.
        wait_for(f"the socket of {name} is closed", ignoring_errors(lambda: not self.api(name).is_up()))

    def shorten_waits(self) -> None:
        """Restart the managers with shorter waits for lost nodes and failing tasks, until their next restart."""
        for name in (host.name for host in self.hosts if host.name.startswith("m")):
            self.stop_daemon(name)
            self.start_daemon_from(Path(__file__).with_name("short_waits"), name)
            self.wait_ready(len(self.hosts), name)

    @contextmanager
    def long_heartbeat(self) -> Iterator[None]:
        """Use `LONG_HEARTBEAT` for the duration of the context."""
        former = self.api("m1").get("/swarm")["Spec"]["Dispatcher"]["HeartbeatPeriod"]
        self.pyswarm("m1", "update", *LONG_HEARTBEAT)
        time.sleep(SILENCE / 2)  # the next heartbeat sets the longer deadline
        try:
            yield
        finally:
            self.pyswarm("m1", "update", "--dispatcher-heartbeat", f"{former}ns")

    def follower(self) -> str:
        leader = self.leader()
        return next(host.name for host in self.hosts if host.name.startswith("m") and host.name != leader)

    def error(self, name: str) -> str:
        info = self.pyswarm(name, "info", check=False)
        return info.partition(" Error: ")[2].partition("\n")[0]

    def wait_for_error(self, name: str, text: str) -> None:
        wait_for(f"{name} reports the error {text!r}", lambda: text in self.error(name))


def ignoring_errors(condition: Callable[[], Any]) -> Callable[[], Any]:
    """Make `condition` return None if the API fails, for example during an election."""

    def ask() -> Any:
        try:
            return condition()
        except PyswarmError, TimeoutError:
            return None

    return ask


PYSWARM = str(Path(sys.executable).with_name("pyswarm"))
"""The path of pyswarm, for `Host.command`. The PATH of the tests' process may lack pyswarm."""


def end(process: subprocess.Popen[Any]) -> None:
    """End a program that was started with `Host.command`.

    The program is a child of `process`, and `process` does not forward signals.
    """
    for program in psutil.Process(process.pid).children():
        program.terminate()
    process.wait()


@contextmanager
def port_in_use(host: Host, port: int) -> Iterator[None]:
    """Keep the host's `port` in use until the block ends."""
    hold = f"import socket, time; held = socket.create_server(('', {port})); time.sleep(600)"
    with subprocess.Popen(host.command(sys.executable, "-c", hold)) as holder:
        try:
            wait_for(f"port {port} is in use", lambda: accepts(host.address, port))
            yield
        finally:
            end(holder)


def accepts(address: str, port: int) -> bool:
    """Return whether a program accepts connections to the port."""
    try:
        create_connection((address, port), timeout=2).close()
    except OSError:
        return False
    return True


def fetch(address: str, port: int, timeout: float = 2.0) -> str:
    """Return the body of GET /, or an empty string after an error."""
    connection = HTTPConnection(address, port, timeout=timeout)
    try:
        connection.request("GET", "/")
        response = connection.getresponse()
        return response.read().decode().strip() if response.status == 200 else ""
    except OSError, HTTPException:
        time.sleep(0.05)
        return ""
    finally:
        connection.close()


@contextmanager
def new_hosts(
    managers: int,
    workers: int,
    on_disk: bool = False,
    hardened: Sequence[str] = (),
    native: Sequence[str] = (),
    disk_size: int = 0,
) -> Iterator[Cluster]:
    """Create hosts, and remove them when the block ends.

    Without `on_disk`, their disks are in memory, because a busy disk takes long to write and delete thousands of small
    files. The hosts in `hardened` get a default-deny firewall, a stub resolver and a labelled address. Those in
    `native` have no Docker Engine. With `disk_size`, each has an ext4 of this many bytes, for `Host.cut_power`; read
    its files through `Host.path`.
    """
    lab = Lab(CONFIG)
    _remove(lab)
    try:
        CONFIG.root.mkdir(mode=0o711)
        if not on_disk:
            subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=711", "tmpfs", CONFIG.root], check=True)
        lab.up(managers, workers, hardened=hardened, native=native, disk_size=disk_size)
        yield Cluster(lab)
    except Exception, pytest.fail.Exception:
        print(daemon_logs(), flush=True)  # the hosts are gone when pytest writes its report
        raise
    finally:
        _remove(lab)


def daemon_logs() -> str:
    """Return the end of the log of each host's daemon."""
    lines = []
    for log in sorted(CONFIG.root.glob("*/log/pyswarm.log")):
        lines += [f"== log of {log.parents[1].name}", *log.read_text(errors="replace").splitlines()[-_LOG_LINES:]]
    return "\n".join(lines)


def _remove(lab: Lab) -> None:
    # `down` deletes the files before the unmount. Otherwise they could stay in memory, because hosts of other labs may
    # have a copy of the mount.
    lab.down()
    if CONFIG.root.is_mount():
        subprocess.run(["umount", CONFIG.root], check=True)
    if CONFIG.root.exists():
        CONFIG.root.rmdir()
