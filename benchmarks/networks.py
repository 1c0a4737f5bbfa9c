"""Measures networks between services on three hosts. `python -m benchmarks.networks [--only NAME]...` prints JSON.

- tasks: connections from a task to a service on another node. They are compared with a VXLAN without pyswarm on the
  same hosts, and with the hosts' own network.
- published: connections of an outside client to a published port, through a node without a task of the service. They
  are compared with a container without pyswarm, to which the client's packets are routed directly, and with the hosts'
  own network. The shortest path through the same two nodes is also compared with this container.
- encrypted: connections from a task to a service on another node in an encrypted network, compared with a plain one.
  All other measures use plain networks.
- names: DNS queries of a container.
- creation: time from the request until a task runs, with and without a network. It is compared with the time to
  start a container without pyswarm.

The compared sides are measured in turns, so that other programs slow down all sides equally. The benchmark needs root,
nginx, wrk and curl. PYSWARM_DEV_ENGINE can name a folder with another Docker Engine (see tests/README.md).
"""

import argparse
import json
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from datetime import datetime
from pathlib import Path
from typing import Any, NamedTuple

from benchmarks.flows import FLOWS, PORT, Result, Server, cpu_time, inside, measure, serving
from benchmarks.report import publish, report_progress, summary
from benchmarks.shortest_path import SHORTEST_PORT, connect_shortest_path
from benchmarks.sides import CONFIG
from benchmarks.target import Pyswarm
from pyswarm.tools.dev import Host, Lab
from pyswarm.tools.dev.network import Switch

PUBLISHED = 8080
NETWORK = "back"
PLAIN = """
ip netns add plain-switch
ip netns add plain
ip link add plain-vxlan type vxlan id 77 dstport 4790 local {own} remote {other}
ip link set plain-vxlan netns plain-switch
ip -n plain-switch link add br0 type bridge
ip -n plain-switch link set br0 up
ip -n plain-switch link set plain-vxlan master br0 up
ip -n plain-switch link add port type veth peer name eth0 netns plain
ip -n plain-switch link set port master br0 up
ip -n plain link set eth0 mtu 1450 up
ip -n plain address add {address}/24 dev eth0
"""
"""Connects the namespaces `plain` of two hosts, in the same way as pyswarm connects containers."""

ROUTED = """
ip netns add routed
ip link add routed-bridge type bridge
ip address add 10.78.0.1/24 dev routed-bridge
ip link set routed-bridge up
ip link add routed-port type veth peer name eth0 netns routed
ip link set routed-port master routed-bridge up
ip -n routed link set eth0 mtu 1450 up
ip -n routed address add 10.78.0.2/24 dev eth0
ip -n routed route add default via 10.78.0.1
"""
"""Connects the namespace `routed` to a bridge on its host, in the same way as Docker connects containers."""


class Side(NamedTuple):
    """One way to reach a server. `client` is the client's network namespace."""

    client: Path
    server: Server


class Hosts:
    """A cluster of the hosts m1, w1 and w2. The services `server` on w1 and `client` on m1 share a network."""

    def __init__(self, stack: ExitStack) -> None:
        lab = Lab(CONFIG)
        lab.down()
        stack.callback(lab.down)
        lab.up(managers=1, workers=2, report=report_progress)
        self.cluster = Pyswarm(lab)
        self.entry, self.exit = lab.host("m1"), lab.host("w1")
        self._stack = stack
        self.pyswarm("network", "create", NETWORK)
        self.create("server", self.exit, "--network", NETWORK, "--publish", f"{PUBLISHED}:{PORT}")
        self.create("client", self.entry, "--network", NETWORK)
        self.server = self.serve(self.inside("server", self.exit))
        self.plain_server = self.serve(namespace(self.exit))

    def pyswarm(self, *arguments: str) -> None:
        self.entry.run("pyswarm", *arguments)

    def create(self, name: str, host: Host, *flags: str) -> None:
        """Create a service of one task on the host, and wait until it runs."""
        where = ("--constraint", f"node.hostname=={host.name}")
        self.pyswarm("service", "create", "--name", name, *where, *flags, "busybox", "sleep", "100000")

    def inside(self, service: str, host: Host) -> Path:
        """Return the network namespace of the service's container."""
        label = f"label=com.docker.swarm.service.name={service}"
        container = host.run("docker", "ps", "-q", "-f", label).stdout.decode().strip()
        pid = host.run("docker", "inspect", "-f", "{{.State.Pid}}", container).stdout.decode().strip()
        return host.path(f"/proc/{pid}/ns/net")

    def serve(self, place: Path) -> int:
        """Run a server in the network namespace until the end of the benchmark. Return its process id."""
        return self._stack.enter_context(serving(place))

    def outsider(self) -> Path:
        """Create the namespace of a client outside the cluster. The client has a route to the namespace `routed`."""
        switch = Switch(CONFIG.name, CONFIG.subnet)
        name = switch.attach("client", str(CONFIG.subnet[100]))
        self._stack.callback(switch.detach, "client")
        subprocess.run(["ip", "-n", name, "route", "add", "10.78.0.0/24", "via", self.exit.address], check=True)
        return Path("/run/netns", name)

    def virtual_ip(self, service_name: str = "server", network_name: str = NETWORK) -> str:
        service = self.cluster.api(self.entry).get(f"/services/{service_name}")
        network = self.cluster.api(self.entry).get(f"/networks/{network_name}")["Id"]
        found = (item["Addr"] for item in service["Endpoint"]["VirtualIPs"] if item["NetworkID"] == network)
        return str(next(found).partition("/")[0])


def namespace(host: Host, name: str = "") -> Path:
    """Return the path of the host's network namespace `name`, or of its own namespace if `name` is empty."""
    return host.path(f"/run/netns/{name}" if name else "/proc/1/ns/net")


def compare(sides: Mapping[str, Side], rounds: int, seconds: int) -> dict[str, Any]:
    """Measure all flows on all sides in turns. Then compare pyswarm, the first side, with every other side."""
    found: dict[str, dict[str, list[Result]]] = {flow: {name: [] for name in sides} for flow in FLOWS}
    for _ in range(rounds):
        for flow in FLOWS:
            for name, side in sides.items():
                found[flow][name].append(measure(flow, side.client, side.server, seconds))
    return {flow: _compared(results) for flow, results in found.items()}


def _compared(results: dict[str, list[Result]]) -> dict[str, Any]:
    own, *others = results
    compared: dict[str, Any] = {
        name: {
            "per_s": round(statistics.median(item.per_s for item in items)),
            "cpu_us": round(statistics.median(item.cpu_us for item in items), 1),
        }
        for name, items in results.items()
    }
    for other in others:
        pairs = list(zip(results[own], results[other], strict=True))
        compared[f"ratio to {other}"] = {
            "per_s": round(statistics.median(mine.per_s / its.per_s for mine, its in pairs), 2),
            "per_cpu": round(statistics.median(its.cpu_us / mine.cpu_us for mine, its in pairs), 2),
        }
    return compared


def tasks(hosts: Hosts, rounds: int, seconds: int) -> dict[str, Any]:
    pair = (hosts.entry, hosts.exit)
    for number, (host, other) in enumerate([pair, pair[::-1]], 1):
        script = PLAIN.format(own=host.address, other=other.address, address=f"10.77.0.{number}")
        host.run("sh", "-ec", script)
    vxlan = hosts.serve(namespace(hosts.exit, "plain"))
    sides = {
        "pyswarm": Side(hosts.inside("client", hosts.entry), Server(hosts.server, hosts.virtual_ip())),
        "vxlan": Side(namespace(hosts.entry, "plain"), Server(vxlan, "10.77.0.2")),
        "host": Side(namespace(hosts.entry), Server(hosts.plain_server, hosts.exit.address)),
    }
    return compare(sides, rounds, seconds)


def encrypted(hosts: Hosts, rounds: int, seconds: int) -> dict[str, Any]:
    hosts.pyswarm("network", "create", "--opt=encrypted", "secret")
    hosts.create("secret-server", hosts.exit, "--network", "secret")
    hosts.create("secret-client", hosts.entry, "--network", "secret")
    server = Server(hosts.serve(hosts.inside("secret-server", hosts.exit)), hosts.virtual_ip("secret-server", "secret"))
    sides = {
        "encrypted": Side(hosts.inside("secret-client", hosts.entry), server),
        "plain": Side(hosts.inside("client", hosts.entry), Server(hosts.server, hosts.virtual_ip())),
    }
    compare(sides, rounds=1, seconds=1)  # the first packets wait for the handshake
    tunnel = hosts.cluster.api(hosts.entry).get("/nodes/m1")["Tunnel"]
    return {**compare(sides, rounds, seconds), "implementation": tunnel["Implementation"]}


def published(hosts: Hosts, rounds: int, seconds: int) -> dict[str, Any]:
    hosts.exit.run("sh", "-ec", ROUTED)
    routed = hosts.serve(namespace(hosts.exit, "routed"))
    client = hosts.outsider()
    relays = [pid for host in (hosts.entry, hosts.exit) for pid in hosts.cluster.pids(host)[1:]]
    before = cpu_time(relays)
    sides = {
        "pyswarm": Side(client, Server(hosts.server, hosts.entry.address, PUBLISHED)),
        "direct": Side(client, Server(routed, "10.78.0.2")),
        "host": Side(client, Server(hosts.plain_server, hosts.exit.address)),
    }
    result = compare(sides, rounds, seconds)
    result["cpu_of_relays_s"] = round(cpu_time(relays) - before, 2)
    # The shortest path is added last, because its rules would slow down the other sides.
    connect_shortest_path(client, hosts.entry, hosts.exit)
    shortest = Server(hosts.serve(namespace(hosts.exit, "shortest")), hosts.entry.address, SHORTEST_PORT)
    limit = compare({"shortest": Side(client, shortest), "direct": sides["direct"]}, rounds, seconds)
    return {**result, "shortest path": limit}


def names(hosts: Hosts, rounds: int, seconds: int) -> dict[str, Any]:
    """Measure DNS queries for a service's name, and the CPU time of the relay, which answers them."""
    network = hosts.cluster.api(hosts.entry).get(f"/networks/{NETWORK}")
    gateway = network["IPAM"]["Config"][0]["Gateway"]
    relay = hosts.cluster.pids(hosts.entry)[1:]
    client = hosts.inside("client", hosts.entry)
    rates, costs = [], []
    for _ in range(rounds):
        before = cpu_time(relay)
        command = (*inside(client), sys.executable, "-m", "benchmarks.queries", gateway, "server", str(seconds))
        rates.append(float(subprocess.run(command, check=True, capture_output=True).stdout))
        costs.append(1e6 * (cpu_time(relay) - before) / (rates[-1] * seconds))
    return {"queries_per_s": summary(rates), "server_cpu_us": summary(costs)}


def creation(hosts: Hosts, rounds: int, seconds: int) -> dict[str, Any]:
    """Measure the start of a task, and of a container without pyswarm. The node already has a task in the network."""
    host = hosts.cluster.lab.host("w2")
    hosts.create("neighbour", host, "--network", NETWORK)
    host.run("docker", "network", "create", "engine")
    api = hosts.cluster.api(hosts.entry)
    where = {"Constraints": [f"node.hostname=={host.name}"]}

    def task(*networks: dict[str, str]) -> float:
        begin = time.time()
        service = hosts.cluster.create(api, "new", 1, Networks=networks, Placement=where)
        # Rare polls are enough, because the task's status contains the time of the start.
        hosts.cluster.wait(lambda: hosts.cluster.running(api, service) == 1, pause=0.1)
        started = hosts.cluster.tasks(api, service)[0]["Status"]["Timestamp"]
        hosts.cluster.remove(api, service)
        return datetime.fromisoformat(started).timestamp() - begin

    def container(network: str) -> float:
        begin = time.monotonic()
        host.run("docker", "run", "--detach", "--name", "new", "--network", network, "busybox", "sleep", "100000")
        passed = time.monotonic() - begin
        host.run("docker", "rm", "--force", "new")
        return passed

    sides: dict[str, Callable[[], float]] = {
        "task in a network": lambda: task({"Target": NETWORK}),
        "task": task,
        "engine: container in a network": lambda: container("engine"),
        "engine: container": lambda: container("bridge"),
    }
    found: dict[str, list[float]] = {name: [] for name in sides}
    for number in range(3 * rounds):
        for name in sides if number % 2 else reversed(sides):
            found[name].append(sides[name]())
            time.sleep(0.3)  # give the node time to remove the container
    in_network, without, engine_in_network, engine_without = (statistics.median(values) for values in found.values())
    ratios = {
        "ratio": round(in_network / without, 2),
        "ratio of the engine": round(engine_in_network / engine_without, 2),
        "ratio with only the engine's additional time": round(1 + (engine_in_network - engine_without) / without, 2),
    }
    return {**{name: summary(values) for name, values in found.items()}, **ratios}


MEASURES: dict[str, Callable[[Hosts, int, int], dict[str, Any]]] = {
    "tasks": tasks,
    "published": published,
    "names": names,
    "creation": creation,
    "encrypted": encrypted,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", action="append", choices=list(MEASURES))
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=1, help="length of each measurement (default: %(default)s)")
    options = parser.parse_args()
    results = {}
    with ExitStack() as stack:
        hosts = Hosts(stack)
        for name in options.only or MEASURES:
            results[name] = MEASURES[name](hosts, options.rounds, options.seconds)
            report_progress(f"{name}: {json.dumps(results[name])}")
    publish("networks", results)


if __name__ == "__main__":
    main()
