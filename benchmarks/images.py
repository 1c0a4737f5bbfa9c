"""Measures a deployment after a change of the last 1 MB of a 200 MB image. `python -m benchmarks.images` prints JSON.

A sixth host is the user's laptop, and reaches a manager through SSH. A global service runs on the five nodes. The time
ends when all its new tasks run. Four cases take turns, so that other programs slow down all of them equally:

  registry  `docker build`, `docker push` to Debian's docker-registry on the manager, `stack deploy`
  client    `stack deploy`, which builds on the laptop
  node      `stack deploy --builder node`
  floor     `stack deploy` with a changed variable and the same image; no way of shipping can be faster

Then the laptop becomes a cluster of one node, with the policy `safe`. The time ends when a published port responds with
the new version:

  one_host  `stack deploy`
  compose   `docker-compose up -d --build`; PYSWARM_COMPOSE names another program

The data is random, so compression does not help. Bytes are those of the hosts' interfaces, with all other traffic. The
benchmark needs root, and Debian's packages docker-compose, docker-registry and openssh-server.
"""

import argparse
import hashlib
import json
import os
import signal
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from benchmarks.report import publish, report_progress, summary
from pyswarm.tools.dev import Host
from tests.support.lab.cluster import PYSWARM, SLOW_HEARTBEAT, SWARM_POLICY, Cluster, accepts, end, fetch, new_hosts
from tests.support.system.ssh import Laptop
from tests.support.waiting import wait_for

MEGABYTE = 1_000_000
NODES = 5
AIM_MEGABYTES = 2
AIM_OVER_COMPOSE = 2
"""In seconds."""
REGISTRY_PORT = 5000
PORTS = {"one_host": 8081, "compose": 8082}
DOCKERFILE = 'FROM busybox\nCOPY a /\nCOPY b /\nCOPY c /\nCOPY last /\nCMD ["sleep", "inf"]\n'
SERVICE = {
    "network_mode": "host",
    "stop_grace_period": "0s",
    "deploy": {"mode": "global", "update_config": {"parallelism": 0, "monitor": "1ms"}},
}


class Project:
    """A folder on the laptop. Each case deploys it as a stack of its own."""

    def __init__(self, folder: Path, laptop: Host, user: Laptop, manager: str, registry: str) -> None:
        self.context = folder / "context"
        self._file = folder / "compose.yml"
        self._laptop = laptop
        self._variables = [f"{name}={value}" for name, value in user.environment.items()]
        self._manager = manager
        self._image = f"{registry}/web"
        self.context.mkdir()
        (self.context / "Dockerfile").write_text(DOCKERFILE)

    def write(self, name: str, megabytes: float) -> None:
        (self.context / name).write_bytes(os.urandom(int(megabytes * MEGABYTE)))

    def version(self) -> str:
        """Return the checksum with which a server of the present files responds."""
        return hashlib.md5((self.context / "last").read_bytes()[:16]).hexdigest()

    def registry(self) -> None:
        # This is the program that has BuildKit without a plugin, and that pyswarm therefore uses.
        self._run("DOCKER_BUILDKIT=1", "/usr/bin/docker", "build", "--tag", self._image, str(self.context))
        self._run("docker", "push", self._image)
        self._deploy("registry", {"image": self._image})

    def client(self) -> None:
        self._deploy("client", {"build": "context"}, "--builder=client")

    def node(self) -> None:
        self._deploy("node", {"build": "context"}, "--builder=node")

    def floor(self) -> None:
        self._deploy(
            "floor",
            {"image": "busybox", "command": "sleep inf", "environment": {"A": time.time()}},
            "--resolve-image=never",
        )

    def one_host(self) -> None:
        self._run(PYSWARM, "stack", "deploy", "--detach", "-c", self._server_file("one_host"), "one")

    def compose(self) -> None:
        program = os.environ.get("PYSWARM_COMPOSE", "docker-compose")
        buildkit = ("DOCKER_BUILDKIT=1", "PATH=/usr/bin")
        self._run(*buildkit, program, "-p", "compose", "-f", self._server_file("compose"), "up", "-d", "--build")

    def _server_file(self, case: str) -> str:
        command = ["sh", "-c", "head -c 16 /last | md5sum > /tmp/index.html; exec httpd -f -p 80 -h /tmp"]
        web = {"build": "context", "command": command, "ports": [f"{PORTS[case]}:80"], "stop_grace_period": "0s"}
        self._file.write_text(json.dumps({"services": {"web": web}}))
        return str(self._file)

    def _deploy(self, stack: str, keys: dict[str, object], *flags: str) -> None:
        self._file.write_text(json.dumps({"services": {"web": SERVICE | keys}}))
        self._run(PYSWARM, "-H", self._manager, "stack", "deploy", "--detach", "-c", str(self._file), *flags, stack)

    def _run(self, *command: str) -> None:
        self._laptop.run("env", *self._variables, *command, timeout=600)


@contextmanager
def registry_on(cluster: Cluster, host: Host) -> Iterator[str]:
    """Run a registry without TLS, and yield its address."""
    address = f"{host.address}:{REGISTRY_PORT}"
    for each in cluster.hosts:
        each.path("/etc/docker/daemon.json").write_text(json.dumps({"insecure-registries": [address]}))
        os.kill(next(pid for pid, line in each.processes().items() if line.startswith("dockerd")), signal.SIGHUP)
    storage = {"filesystem": {"rootdirectory": "/var/lib/docker/registry"}}
    config = {"version": "0.1", "storage": storage, "http": {"addr": address}}
    host.path("/run/registry.yml").write_text(json.dumps(config))
    command = host.command("docker-registry", "serve", "/run/registry.yml")
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            wait_for("the registry listens", lambda: accepts(host.address, REGISTRY_PORT))
            yield address
        finally:
            end(process)


def traffic(host: Host) -> tuple[int, int]:
    """Return the bytes that the host has received and sent."""
    lines = Path(f"/proc/{host.pid}/net/dev").read_text().splitlines()
    fields = next(line.split() for line in lines if line.strip().startswith("eth0:"))
    return int(fields[1]), int(fields[9])


def measure(cluster: Cluster, stack: str, deploy: Callable[[], None]) -> dict[str, float]:
    def new_tasks() -> set[str]:
        return {task["ID"] for task in cluster.running(f"{stack}_web")} - earlier

    earlier = {task["ID"] for task in cluster.api("m1").get("/tasks")}
    before, begin = [traffic(host) for host in cluster.hosts], time.monotonic()
    deploy()
    while len(new_tasks()) < NODES:
        assert time.monotonic() - begin < 600, cluster.pyswarm("m1", "stack", "ps", "--no-trunc", stack)
        time.sleep(0.05)
    seconds = time.monotonic() - begin
    time.sleep(1)  # for the third copy, and for the removal of old containers
    *nodes, laptop = [
        (now[0] - then[0], now[1] - then[1]) for now, then in zip(map(traffic, cluster.hosts), before, strict=True)
    ]
    to_node = max(received for received, _ in nodes)
    return {
        "seconds": seconds,
        "megabytes to the cluster": laptop[1] / MEGABYTE,
        "megabytes to a node": to_node / MEGABYTE,
    }


def measure_one_host(host: Host, project: Project, case: str, deploy: Callable[[], None]) -> dict[str, float]:
    version, begin = project.version(), time.monotonic()
    deploy()
    # A changed response is not enough, because the tasks of two earlier versions may still respond in turns.
    while version not in fetch(host.address, PORTS[case]):
        assert time.monotonic() - begin < 600, "the new version does not respond"
        time.sleep(0.05)
    seconds = time.monotonic() - begin
    time.sleep(5)  # for the end of the old task
    return {"seconds": seconds}


def in_turns(
    project: Project, cases: Iterable[str], rounds: int, run: Callable[[str, Callable[[], None]], dict[str, float]]
) -> dict[str, list[dict[str, float]]]:
    found: dict[str, list[dict[str, float]]] = {name: [] for name in cases}
    for number in range(rounds + 1):
        for name, results in found.items():
            project.write("last", 1)
            figures = run(name, getattr(project, name))
            report_progress(f"{name}: {json.dumps(figures)}")
            if number:  # the first round sends the whole image
                results.append(figures)
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--megabytes", type=int, default=200, help="size of the image (default: %(default)s)")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, new_hosts(3, 3, on_disk=True) as cluster:
        cluster.form(*SWARM_POLICY, *SLOW_HEARTBEAT, hosts=cluster.hosts[:NODES])
        user, manager = Laptop(Path(folder)), cluster.host("m1")
        with user.sshd(manager) as server, registry_on(cluster, manager) as registry:
            project = Project(Path(folder), cluster.hosts[NODES], user, server.url, registry)
            for name in "abc":
                project.write(name, (options.megabytes - 1) / 3)
            found = in_turns(
                project, ("registry", "client", "node", "floor"), options.rounds, partial(measure, cluster)
            )
            laptop = cluster.hosts[NODES]
            laptop.run(PYSWARM, "init", "--advertise-addr", laptop.address)
            found |= in_turns(project, PORTS, options.rounds, partial(measure_one_host, laptop, project))
    results = {
        name: {key: summary([one[key] for one in rounds]) for key in rounds[0]} for name, rounds in found.items()
    }
    publish("images", {"megabytes": options.megabytes, **results, "verdicts": verdicts(found)})


def verdicts(found: dict[str, list[dict[str, float]]]) -> dict[str, str]:
    def median(case: str, key: str) -> float:
        return statistics.median(figures[key] for figures in found[case])

    limits = {
        "seconds": median("registry", "seconds"),
        "megabytes to the cluster": AIM_MEGABYTES,
        "megabytes to a node": AIM_MEGABYTES,
    }
    aims = [(case, key, limit) for case in ("client", "node") for key, limit in limits.items()]
    aims.append(("one_host", "seconds", median("compose", "seconds") + AIM_OVER_COMPOSE))
    return {
        f"{case}: {key}": f"{'kept' if median(case, key) <= limit else 'MISSED'}: <= {limit:.3g}"
        for case, key, limit in aims
    }


if __name__ == "__main__":
    main()
