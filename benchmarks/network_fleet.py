"""Measures what networks cost the leader of a large cluster, with simulated containers.

`python -m benchmarks.network_fleet [--changes N]` prints JSON. The benchmark measures a small cluster, and then a
cluster with ten times as many nodes and networks. A new task must cost the same in both clusters.
"""

import argparse
import asyncio
import re
import secrets
import subprocess
import time
from dataclasses import replace
from typing import Any, NamedTuple

import psutil

from benchmarks.fleet import PORT, Progress, agents_in_processes, leader, ready_nodes, until_ready
from benchmarks.report import publish, report_progress
from core.clock import SECOND
from core.event_loop import run_on_event_loop
from core.interpreter import tune_interpreter
from core.logs import configure
from core.model import (
    ClusterSpec,
    ContainerSpec,
    Network,
    NetworkReference,
    NetworkSpec,
    Service,
    ServiceSpec,
    TaskSpec,
    TaskState,
)
from manager.networks.network_state import NetworkTable, NodeNetworks
from manager.server.manager import Manager

TASKS = 100
"""Each service has this number of tasks. Each network has this number of nodes."""
IDLE_SECONDS = 3.0
IDLE_BYTES = 200
"""During IDLE_SECONDS, an idle leader sends fewer bytes than this to each node."""
SIZES = (100, 1000)
"""Nodes in each cluster."""
QUIET = ClusterSpec(heartbeat_period=60 * SECOND)
"""Frequent heartbeats would disturb the measurement."""


async def create(manager: Manager, name: str, network_id: str = "") -> Service:
    networks = (NetworkReference(network_id),) if network_id else ()
    spec = TaskSpec(container=ContainerSpec(image="fake"), networks=networks)
    return await manager.control.create_service(ServiceSpec(name, task=spec, replicas=TASKS), secrets.token_bytes(16))


async def new_tasks(manager: Manager, service: Service, changes: int) -> dict[str, float]:
    """Return what each new task costs the leader, without the costs of the idle cluster."""
    idle = await idle_cluster(manager)
    begin = used()
    for number in range(1, changes + 1):
        progress = Progress(manager)
        current = manager.store.service(service.id)
        assert current is not None
        spec = replace(current.spec, replicas=TASKS + number)
        await manager.control.update_service(service.id, current.meta.version, spec)
        await progress.reached(TaskState.RUNNING, 1)
        progress.close()
    await asyncio.sleep(1)
    spent = used() - begin
    share = spent.seconds / idle.seconds
    return {
        "leader_cpu_ms": round(1000 * (spent.cpu - share * idle.cpu) / changes, 2),
        "kilobytes_sent": round((spent.sent - share * idle.sent) / changes / 1000, 2),
        "idle_cpu_percent": round(100 * idle.cpu / idle.seconds, 2),
    }


async def idle_cluster(manager: Manager) -> Used:
    """Wait until the agents have received everything. Return what the idle leader uses."""
    while True:
        begin = used()
        await asyncio.sleep(IDLE_SECONDS)
        idle = used() - begin
        if idle.sent < IDLE_BYTES * ready_nodes(manager):
            return idle


class Used(NamedTuple):
    seconds: float
    cpu: float
    """Seconds."""
    sent: int
    """Bytes."""

    def __sub__(self, earlier: Used) -> Used:
        return Used(*(after - before for after, before in zip(self, earlier, strict=True)))


def used() -> Used:
    return Used(time.monotonic(), sum(psutil.Process().cpu_times()[:2]), sent_bytes())


def sent_bytes() -> int:
    shown = subprocess.run(["ss", "-tinHO", f"sport = :{PORT}"], capture_output=True, text=True, check=True)
    return sum(int(number) for number in re.findall(r"bytes_sent:(\d+)", shown.stdout))


def first_updates(manager: Manager) -> dict[str, float]:
    """Return the cost of the first updates from a new leader. They contain all networks of each node."""
    begin = time.process_time()
    table = NetworkTable(manager.store, manager.store.index)
    size = sum(len(update) for node in manager.store.nodes() for update in NodeNetworks(node.id).next(table))
    return {"leader_cpu_s": round(time.process_time() - begin, 2), "megabytes": round(size / 1e6, 1)}


async def measure(agents: int, changes: int) -> dict[str, Any]:
    async with leader(agents, QUIET) as (manager, authority, node_ids), agents_in_processes(authority, node_ids, 1):
        await until_ready(manager, agents)
        report_progress(f"{agents} nodes are ready")
        progress = Progress(manager)
        services = [await create(manager, "plain")]
        for number in range(agents // 10):
            network = Network(spec=NetworkSpec(f"net-{number}"))
            network_id = await manager.control.create_object(network, secrets.token_bytes(16))
            services.append(await create(manager, f"connected-{number}", network_id))
        await progress.reached(TaskState.RUNNING, TASKS * len(services))
        progress.close()
        result = {
            "networks": agents // 10,
            "tasks": TASKS * len(services),
            "new_task_without_network": await new_tasks(manager, services[0], changes),
            "new_task_in_a_network": await new_tasks(manager, services[1], changes),
            "first_updates_of_a_new_leader": first_updates(manager),
        }
        report_progress(f"{agents} nodes: {result}")
        return result


async def measure_all(changes: int) -> dict[str, Any]:
    return {f"{agents} nodes": await measure(agents, changes) for agents in SIZES}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--changes", type=int, default=50, help="number of new tasks (default: %(default)s)")
    changes = parser.parse_args().changes
    configure(level="error")
    tune_interpreter()
    publish("network_fleet", run_on_event_loop(measure_all(changes)))


if __name__ == "__main__":
    main()
