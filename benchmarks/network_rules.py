"""Measures how long a node needs to update the kernel's rules and links when one of many services changes.

`python -m benchmarks.network_rules [--services N]` prints JSON. It needs root, and runs in a network namespace of its
own. All services are in one network. Each has four tasks on other nodes, and publishes a port.
"""

import argparse
import os
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from benchmarks.report import publish, summary
from core.linux.filter_tables import FilterTables
from core.linux.nftables import Nftables
from core.model import Binding, IngressNetwork, NetworkPeer, NetworkService, NetworkSettings, Protocol, Subnet
from ingress.kernel.ports import KernelPorts
from worker.network.dns.zones import zones
from worker.network.kernel import Kernel
from worker.network.plan import bridge_name, device_name
from worker.network.rules import rules
from worker.network.state import KnownNetwork, Networks

TASKS = 4
CHANGES = 20
NETWORK, NODE = "network000000", "node"
SETTINGS = NetworkSettings("back", 4096, (Subnet("10.0.0.0/16", "10.0.0.1"),))


def network(services: int) -> KnownNetwork:
    peers = {}
    for number in range(services * TASKS):
        address = f"10.0.{100 + number // 250}.{number % 250 + 1}"
        node = f"192.168.0.{number % 200 + 1}"
        task, service = f"task-{number}", f"service-{number // TASKS}"
        peers[task] = NetworkPeer(task, (address,), node, node, service, (task,), serving=True)
    entries = {
        f"service-{number}": NetworkService(
            f"service-{number}", (f"name-{number}",), (f"10.0.{number // 250}.{number % 250 + 2}",)
        )
        for number in range(services)
    }
    return KnownNetwork(NETWORK, SETTINGS, peers, entries)


def changed(known: KnownNetwork, number: int) -> Networks:
    """Return the networks without one task of the service `number`."""
    peers = {key: peer for key, peer in known.peers.items() if key != f"task-{number * TASKS}"}
    return {NETWORK: replace(known, peers=peers)}


def ports(known: KnownNetwork) -> dict[Binding, tuple[tuple[str, int], ...]]:
    """Return the tasks' addresses by published port."""
    found: dict[Binding, tuple[tuple[str, int], ...]] = {}
    for number, service in enumerate(known.services):
        tasks = (address for peer in known.backends(service) for address in peer.addresses)
        found[Binding(Protocol.TCP, 10_000 + number)] = tuple((address, 80) for address in tasks)
    return found


def measure(services: int) -> dict[str, Any]:
    known = network(services)
    states = [changed(known, number) for number in range(CHANGES)]
    kernel, packet_filter, published = Kernel(NODE), FilterTables(Nftables()), KernelPorts(NODE)
    ingress = IngressNetwork(bridge_name(NETWORK), device_name(NETWORK), {}, {NODE: "192.168.1.1"})
    wanted = [ports(state[NETWORK]) for state in states]
    errors = kernel.apply({NETWORK: known})
    assert not errors, errors
    return {
        "services": services,
        "rules_ms": timed([lambda state=state: packet_filter.apply([rules(state, NODE)]) for state in states]),
        "rules_and_links_ms": timed([lambda state=state: kernel.apply(state) for state in states]),
        "published_ports_ms": timed([lambda targets=targets: published.change(targets, ingress) for targets in wanted]),
        "names_ms": timed([lambda state=state: zones(state, NODE) for state in states]),
    }


def timed(changes: list[Callable[[], object]]) -> dict[str, float]:
    """Make the changes. Return their durations and median CPU time in milliseconds, without the first change."""
    seconds, cpu = [], []
    for change in changes:
        begin, used = time.perf_counter(), time.process_time()
        change()
        seconds.append(1000 * (time.perf_counter() - begin))
        cpu.append(1000 * (time.process_time() - used))
    return {**summary(seconds[1:]), "median_cpu": summary(cpu[1:])["median"]}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--services", type=int, default=500)
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not options.inside:
        command = [sys.executable, "-m", "benchmarks.network_rules", "--services", str(options.services), "--inside"]
        os.execvp("unshare", ["unshare", "--net", *command])
    bridge = bridge_name(NETWORK)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["ip", "link", "add", bridge, "type", "bridge"], check=True)
    subprocess.run(["ip", "link", "set", bridge, "up"], check=True)
    publish("network_rules", measure(options.services))


if __name__ == "__main__":
    main()
