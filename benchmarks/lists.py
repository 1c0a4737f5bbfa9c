"""Measures commands and requests that list the objects of a large cluster, through each of two managers.

`python -m benchmarks.lists [--nodes 10000] [--tasks 100000] [--only TEXT]...` prints JSON. The cluster has services
with 100 tasks each, and the service `large` with a tenth of all tasks. There are no agents: the benchmark writes all
nodes and tasks to the log.

`longest_hold_ms` is the longest time for which the response blocks the manager's event loop. This and the values with
`cpu` in their names are CPU time, so other programs hardly change them.
"""

import argparse
import asyncio
import multiprocessing
import os
import secrets
import shutil
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from itertools import cycle
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory, TemporaryFile
from typing import Any
from urllib.parse import quote

import aiohttp
from aiohttp import web

from benchmarks.agents import Authority
from benchmarks.api import serve_api
from benchmarks.fleet import PORT, LoopWatch
from benchmarks.report import publish, report_progress
from core.clock import SteadyClock
from core.errors import Unavailable
from core.event_loop import run_on_event_loop
from core.ids import new_id
from core.interpreter import tune_interpreter
from core.logs import configure
from core.model import (
    ContainerSpec,
    ContainerStatus,
    Node,
    NodeDescription,
    NodeSpec,
    NodeState,
    NodeStatus,
    Platform,
    Plugin,
    Resources,
    Role,
    Service,
    ServiceSpec,
    StoreObject,
    Task,
    TaskSpec,
    TaskState,
    TaskStatus,
)
from manager.ca import new_cluster
from manager.server.config import Bootstrap, ManagerConfig
from manager.server.manager import Manager
from manager.state.store import Transaction
from manager.streams.node_streams import Streams
from pyswarm.daemon.wire.service import read_service_spec

REPLICAS = 100
LARGE = "large"
FOLLOWER_PORT = PORT + 10
_PER_ENTRY = 500
_TIMEOUT_FACTOR = 20
"""Multiplies the managers' timeouts, because other programs can delay the managers. An election would change the
results."""
_PLUGINS = {
    "Log": "awslogs fluentd gcplogs gelf journald json-file local splunk syslog",
    "Network": "bridge host ipvlan macvlan null overlay",
    "Volume": "local",
}

REQUESTS = {
    "GET /nodes": "/nodes",
    "GET /services": "/services?status=true",
    "GET /tasks of one service": '/tasks?filters={"service":["service-0"]}',
    "GET /tasks of the large service": '/tasks?filters={"service":["large"]}',
    "GET /tasks": "/tasks",
    "GET /pyswarm/watch": "/pyswarm/watch",
    "GET /pyswarm/findings": "/pyswarm/findings",
    "GET /pyswarm/status": "/pyswarm/status",
    "GET /info": "/info",
}
COMMANDS = (
    "node ls",
    "node ps host-0",
    "service ls",
    "service ps service-0",
    "service ps large",
    "service inspect service-0",
    "info",
)
OWN_COMMANDS = ("status",)
"""Docker lacks these."""


def make_nodes(count: int, authority: Authority) -> Iterator[Node]:
    """Yield ready nodes with the fields that real nodes report."""
    credentials = authority.credentials(new_id())
    plugins = tuple(Plugin(kind, name) for kind, names in _PLUGINS.items() for name in names.split())
    for number in range(count):
        description = NodeDescription(
            f"host-{number}",
            Platform("x86_64", "linux"),
            Resources(64 * 10**9, 2**38),
            engine_version="28.5.1",
            plugins=plugins,
            certificate_issuer=credentials.issuer,
            trust_root=credentials.trust_root,
            network_features=("overlay", "published-ports"),
        )
        status = NodeStatus(NodeState.READY, addr=f"10.1.{number // 250}.{number % 250 + 1}")
        yield Node(id=new_id(), description=description, status=status, never_manager=True)


def make_service(name: str, replicas: int) -> Service:
    image = "registry.example.com/shop/backend:1.4.2@sha256:" + 64 * "0"
    container = ContainerSpec(image=image, env=("A=1", "B=2"), labels=frozendict({"app": name}))
    return Service(id=new_id(), spec=ServiceSpec(name=name, replicas=replicas, task=TaskSpec(container=container)))


def make_tasks(service: Service, slots: Sequence[int], places: Iterator[Node]) -> Iterator[Task]:
    now = time.time_ns()
    for slot in slots:
        container = ContainerStatus(secrets.token_hex(32), pid=slot + 1000, address="172.17.0.9")
        yield Task(
            id=new_id(),
            service_id=service.id,
            service_name=service.spec.name,
            slot=slot,
            node_id=next(places).id,
            spec=service.spec.task,
            status=TaskStatus(now, TaskState.RUNNING, "started", container=container, started_at=now),
        )


async def fill(manager: Manager, authority: Authority, nodes: int, tasks: int) -> None:
    """Write all objects.

    Each log entry raises a service's replicas by the number of tasks that it adds,
    so the controllers create no tasks.
    """
    made = list(make_nodes(nodes, authority))
    for begin in range(0, nodes, _PER_ENTRY):
        await _write(manager, made[begin : begin + _PER_ENTRY])
    places, large = cycle(made), tasks // 10
    for number in range((tasks - large) // REPLICAS):
        service = make_service(f"service-{number}", REPLICAS)
        await _write(manager, [service, *make_tasks(service, range(1, REPLICAS + 1), places)])
    service = make_service(LARGE, large)
    for begin in range(0, large, _PER_ENTRY):
        end = min(begin + _PER_ENTRY, large)
        current = manager.store.service(service.id) or service
        service = replace(current, spec=replace(service.spec, replicas=end))
        await _write(manager, [service, *make_tasks(service, range(begin + 1, end + 1), places)])


def _manager_node() -> Node:
    return Node(id=new_id(), role=Role.MANAGER, spec=NodeSpec(role=Role.MANAGER))


async def _write(manager: Manager, objects: Sequence[StoreObject]) -> None:
    def write(tx: Transaction) -> None:
        for item in objects:
            (tx.create if item.meta.version == 0 else tx.update)(item)

    await manager.replicator.update(write)


@asynccontextmanager
async def serving(manager: Manager) -> AsyncIterator[Path]:
    """Serve Docker's API. `/meter` returns the CPU time so far, and `longest_hold_ms` since the previous call."""
    watch = LoopWatch()

    async def meter(request: web.Request) -> web.Response:
        longest, watch.longest = watch.longest, 0.0
        return web.json_response({"cpu": time.process_time(), "longest_hold_ms": longest})

    async def refuse(*_: object) -> None:
        raise Unavailable("the node has no agent")  # else `status` would wait for each node until its timeout

    streams = Streams(manager.store, refuse, "")
    try:
        async with serve_api(manager, routes=[web.get("/meter", meter)], streams=streams) as path:
            yield path
    finally:
        watch.stop()


@asynccontextmanager
async def running(authority: Authority, node_id: str, port: int, bootstrap: Bootstrap | None) -> AsyncIterator[Manager]:
    """Run a manager. Without `bootstrap`, it joins the cluster of the first manager."""
    credentials = authority.credentials(node_id, Role.MANAGER)
    credentials.timeout_factor = _TIMEOUT_FACTOR
    with TemporaryDirectory() as folder:
        config = ManagerConfig(Path(folder), f"127.0.0.1:{port}", "127.0.0.1", port, read_service_spec)
        manager = Manager(config, credentials, SteadyClock(), bootstrap=bootstrap is not None)
        await manager.start(bootstrap, [f"127.0.0.1:{PORT}"])
        try:
            yield manager
        finally:
            await manager.stop()


async def follow(authority: Authority, node_id: str, found: Callable[[str], None]) -> None:
    """Run a second manager until this process is killed. Call `found` with the path of its API's socket."""
    async with running(authority, node_id, FOLLOWER_PORT, None) as manager, serving(manager) as path:
        found(str(path))
        await asyncio.Event().wait()


def _follow(authority: Authority, node_id: str, pipe: Any) -> None:
    configure(level="error")
    tune_interpreter()
    run_on_event_loop(follow(authority, node_id, pipe.send))


@asynccontextmanager
async def follower(manager: Manager, authority: Authority) -> AsyncIterator[Path]:
    """Run a second manager in another process. Yield the path of its API's socket."""
    node = _manager_node()
    await _write(manager, [node])
    spawn = multiprocessing.get_context("spawn")
    ours, theirs = spawn.Pipe()
    process = spawn.Process(target=_follow, args=(authority, node.id, theirs), daemon=True)
    process.start()
    theirs.close()  # otherwise, recv() would wait for ever if the process failed
    try:
        yield Path(await asyncio.to_thread(ours.recv))
    finally:
        process.kill()
        process.join()


async def read_meter(path: Path) -> dict[str, float]:
    async with (
        aiohttp.ClientSession(connector=aiohttp.UnixConnector(str(path))) as client,
        client.get("http://api/meter") as response,
    ):
        found: dict[str, float] = await response.json()
        return found


def run(command: Sequence[str]) -> tuple[str, float, float]:
    """Return the command's output, its duration and its CPU time in seconds."""
    with TemporaryFile("w+") as output:
        begin = time.monotonic()
        process = subprocess.Popen(command, stdout=output, stderr=subprocess.DEVNULL)
        _, status, usage = os.wait4(process.pid, 0)
        seconds = time.monotonic() - begin
        process.returncode = os.waitstatus_to_exitcode(status)
        if process.returncode and not (command[-1] == "status" and process.returncode > 1):  # it has findings
            raise AssertionError(f"{' '.join(command)} failed")
        output.seek(0)
        return output.read(), seconds, usage.ru_utime + usage.ru_stime


async def measure_command(path: Path, command: Sequence[str], rounds: int) -> dict[str, Any]:
    """Return the medians of `rounds` runs of `command`, which sends its requests to the API at `path`.

    `s` is the duration in seconds; `client_cpu_s` and `manager_cpu_s` are the CPU time of the command and the manager.
    `longest_hold_ms` is the longest time that a callback blocked the manager's event loop. For curl, `first_byte_s` is
    the time until the first byte of the response, and `mb` is the size of the response in megabytes.
    """
    results: list[dict[str, float]] = []
    for _ in range(rounds):
        before = await read_meter(path)
        output, seconds, cpu = await asyncio.to_thread(run, command)
        after = await read_meter(path)
        found = {"s": seconds, "client_cpu_s": cpu, "manager_cpu_s": after["cpu"] - before["cpu"]}
        found["longest_hold_ms"] = after["longest_hold_ms"]
        if command[0] == "curl":
            first, size = output.split()
            found |= {"first_byte_s": float(first), "mb": int(size) / 1e6}
        results.append(found)
    return {key: round(median(found[key] for found in results), 3) for key in results[0]}


def commands(path: Path) -> dict[str, Sequence[str]]:
    """Return all commands to measure, by name."""
    curl = ["curl", "-sf", "--unix-socket", str(path), "-o", os.devnull, "-w", "%{time_starttransfer} %{size_download}"]
    found = {name: [*curl, f"http://api/v1.44{quote(target, safe='/?=&')}"] for name, target in REQUESTS.items()}
    programs = {"pyswarm": [sys.executable, "-m", "pyswarm", "--host", f"unix://{path}"]}
    if shutil.which("docker"):
        programs["docker"] = ["docker", "--host", f"unix://{path}"]
    for name, program in programs.items():
        found |= {f"{name} {command}": [*program, *command.split()] for command in COMMANDS}
    return found | {f"pyswarm {command}": [*programs["pyswarm"], command] for command in OWN_COMMANDS}


async def measure(arguments: argparse.Namespace) -> dict[str, Any]:
    results: dict[str, Any] = {"nodes": arguments.nodes, "tasks": arguments.tasks}
    cluster = new_cluster(time.time_ns(), new_id)
    authority = Authority(cluster.id, cluster.root_ca.cert, cluster.root_ca.key)
    node = _manager_node()
    async with running(authority, node.id, PORT, Bootstrap(cluster, node)) as manager:
        await fill(manager, authority, arguments.nodes, arguments.tasks)
        report_progress("the store is full")
        async with follower(manager, authority) as other, serving(manager) as own:
            for manager_name, path in {"leader": own, "follower": other}.items():
                found = results[manager_name] = {}
                for name, command in commands(path).items():
                    if not arguments.only or any(text in name for text in arguments.only):
                        found[name] = await measure_command(path, command, arguments.rounds)
                        report_progress(f"{manager_name}: {name}: {found[name]}")
    return results


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, default=10_000)
    parser.add_argument("--tasks", type=int, default=100_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", action="append", help="measure only what has this text in its name (can be repeated)")
    arguments = parser.parse_args()
    configure(level="error")
    tune_interpreter()
    publish("lists", run_on_event_loop(measure(arguments)))


if __name__ == "__main__":
    main()
