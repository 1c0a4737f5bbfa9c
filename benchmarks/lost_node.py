"""Measures how long a dead node keeps its clients while there is no leader, and what its detection costs.

Run it with `python -m benchmarks.lost_node`, as root. It prints JSON. Each of three hosts has a task of ten services,
which share a network. Then the only manager loses power. This version, version 0.7.0 and Docker Swarm take turns.

  idle_cpu_percent  a worker's daemon before the power cut; for Docker Swarm, this is its engine
  port_per_s        requests on open connections to a published port, whose only task is on another node
  name_s            until a service's name no longer has the dead task's address
  port_s            until the last connection to a published port that gets no response

Docker Swarm has no figures for ports, which need IPVS in the kernel. A time of 30 s means that the clients stayed.
"""

import argparse
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from benchmarks.report import figures_in_turns, publish, report_progress
from benchmarks.routes import BACKEND, requests_per_second
from benchmarks.target import DockerSwarm, Target, cpu_seconds, engine_of
from benchmarks.versions import FromSource
from core.settings.routes import ROUTER_NAME
from pyswarm.tools.dev import Host
from tests.support.lab.cluster import SERVE, Cluster, fetch, new_hosts
from tests.support.servers.versions import PROJECT, unpack_last_release

SERVICES = 10
PORT, RATE_PORT = 8080, 8081
IDLE_SECONDS = 30.0
LIMIT = 30.0
"""Seconds after which the measurement of a time ends."""
_REQUEST_TIMEOUT = 0.2
_QUIET_SECONDS = 3.0


def create_global(target: Target, name: str, endpoint: dict[str, Any]) -> None:
    api = target.api(target.hosts[0])
    task = {"ContainerSpec": {"Image": "busybox:latest", "Args": ["sh", "-c", SERVE]}, "Networks": [{"Target": "back"}]}
    api.post("/services/create", {"Name": name, "Mode": {"Global": {}}, "TaskTemplate": task, "EndpointSpec": endpoint})
    target.wait(lambda: target.running(api, name) == len(target.hosts), pause=0.5)


def idle_cpu_percent(target: Target, host: Host) -> float:
    time.sleep(IDLE_SECONDS / 2)
    daemon = target.pids(host)[:1]
    before = cpu_seconds(daemon)
    time.sleep(IDLE_SECONDS)
    return 100 * (cpu_seconds(daemon) - before) / IDLE_SECONDS


def port_rate(cluster: Cluster) -> float:
    """Return the rate through w1 to a task on w2. The task has the router's image, which responds at once."""
    create = partial(cluster.pyswarm, "m1", "service", "create")
    create("--name=routed", "--route=first.test:80", "--no-resolve-image", "busybox", "sh", "-c", SERVE)
    image = cluster.api("m1").get(f"/services/{ROUTER_NAME}")["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"]
    cluster.pyswarm("m1", "config", "create", "fast", "-", input=BACKEND.encode())
    flags = ("--name=fast", f"--publish={RATE_PORT}:8000", "--constraint=node.hostname==w2", "--config=fast")
    create(*flags, image, "haproxy", "-f", "/fast")
    host = cluster.host("w1")
    cluster.answers(host, RATE_PORT, 1)
    return requests_per_second(Path("/etc/hosts"), f"http://{host.address}:{RATE_PORT}/", "-d10s")


def seconds_in_name(host: Host, container: str, since: float) -> float:
    count = "nslookup -type=a site0. | grep -c '^Address: '"
    script = f'until [ "$({count})" = 2 ]; do sleep 0.1; done'
    host.run("docker", "exec", container, "timeout", f"{LIMIT:.0f}", "sh", "-c", script, check=False, timeout=2 * LIMIT)
    return min(time.monotonic() - since, LIMIT)


def seconds_in_port(host: Host, since: float) -> float:
    last_failure = since
    while (now := time.monotonic()) < min(last_failure + _QUIET_SECONDS, since + LIMIT):
        if not fetch(host.address, PORT, _REQUEST_TIMEOUT):
            last_failure = now
        time.sleep(0.02)
    return last_failure - since if now < since + LIMIT else LIMIT


def measure(source: Path | None) -> dict[str, float]:
    """Measure the code in the folder `source`, or Docker Swarm."""
    with new_hosts(managers=1, workers=2) as cluster, ThreadPoolExecutor() as pool:
        target = DockerSwarm(cluster.lab) if source is None else FromSource(cluster, source)
        manager, worker, _ = target.hosts
        target.api(manager).post("/networks/create", {"Name": "back", "Driver": "overlay"})
        for number in range(SERVICES):
            create_global(target, f"site{number}", {"Mode": "dnsrr"})
        figures = {"idle_cpu_percent": idle_cpu_percent(target, worker)}
        if source is not None:
            create_global(target, "web", {"Ports": [{"TargetPort": 80, "PublishedPort": PORT}]})
            figures["port_per_s"] = port_rate(cluster)
        (client,) = engine_of(worker).get("/containers/json", {"filters": {"name": ["site1"]}})

        since = time.monotonic()
        manager.cut()  # a shutdown of the host would close its connections, unlike a power cut
        manager.poweroff()
        in_name = pool.submit(seconds_in_name, worker, client["Id"], since)
        if source is not None:
            figures["port_s"] = seconds_in_port(worker, since)
        figures["name_s"] = in_name.result()
    report_progress(f"{source or 'Docker Swarm'}: {figures}")
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    rounds = parser.parse_args().rounds
    with TemporaryDirectory() as folder:
        sources = {"released": unpack_last_release(Path(folder)), "current": PROJECT, "swarm": None}
        ways = {way: partial(measure, source) for way, source in sources.items()}
        publish("lost_node", figures_in_turns(ways, rounds, "value"))


if __name__ == "__main__":
    main()
