"""One manager and many agents with simulated containers, connected over gRPC with mutual TLS.

`python -m benchmarks.fleet [--agents 1000] [--replicas 10000] [--processes 1|--within] [--only NAME]...` prints JSON.
"""

import argparse
import asyncio
import multiprocessing
import secrets
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import psutil

from benchmarks.agents import Authority, run_agents, run_fleet
from benchmarks.report import publish, report_progress, summary
from core.clock import SteadyClock
from core.event_loop import run_on_event_loop
from core.ids import new_id
from core.interpreter import tune_interpreter
from core.logs import configure
from core.model import (
    ClusterSpec,
    ContainerSpec,
    EndpointSpec,
    Node,
    NodeSpec,
    NodeState,
    PortConfig,
    Role,
    Service,
    ServiceSpec,
    Task,
    TaskSpec,
    TaskState,
)
from manager.ca import new_cluster
from manager.dispatcher import DispatcherServicer
from manager.server.config import Bootstrap, ManagerConfig
from manager.server.manager import Manager
from manager.state.store import Commit
from pyswarm.daemon.wire.service import read_service_spec
from tests.support.memory.direct import connect_directly

PORT = 24377
IDLE_SECONDS = 20.0
_TIMEOUT = 600.0
_BATCH = 500
_TICK = 0.002

Fleet = Sequence[psutil.Process]
"""The processes of the agents."""
Part = Callable[[Manager, Fleet], Awaitable[dict[str, Any]]]


class Progress:
    def __init__(self, manager: Manager) -> None:
        self._changed = asyncio.Event()
        self._unwatch = manager.store.watch(self._take)
        self._tasks: dict[str, TaskState] = {}

    def _take(self, commit: Commit) -> None:
        for event in commit.events:
            if isinstance(event.object, Task):
                self._tasks[event.object.id] = event.object.status.state
        self._changed.set()

    async def reached(self, state: TaskState, count: int) -> float:
        """Wait until `count` tasks are at `state` or beyond; return the monotonic time."""
        async with asyncio.timeout(_TIMEOUT):
            while True:
                if len(self._tasks) >= count and sum(at >= state for at in self._tasks.values()) >= count:
                    return time.monotonic()
                self._changed.clear()
                await self._changed.wait()

    def close(self) -> None:
        self._unwatch()


class LoopWatch:
    """Measures the longest time that a callback blocks the event loop, in milliseconds of CPU time."""

    def __init__(self) -> None:
        self.longest = 0.0
        self._task = asyncio.create_task(self._watch())

    async def _watch(self) -> None:
        last = time.thread_time()
        while True:
            await asyncio.sleep(_TICK)
            now = time.thread_time()
            self.longest = max(self.longest, 1000 * (now - last))
            last = now

    def stop(self) -> float:
        self._task.cancel()
        return round(self.longest, 1)


@asynccontextmanager
async def leader(agents: int, spec: ClusterSpec | None = None) -> AsyncIterator[tuple[Manager, Authority, list[str]]]:
    """Run a manager with `agents` registered nodes."""
    cluster = new_cluster(time.time_ns(), new_id, spec)
    authority = Authority(cluster.id, cluster.root_ca.cert, cluster.root_ca.key)
    own = Node(id=new_id(), role=Role.MANAGER, spec=NodeSpec(role=Role.MANAGER))
    with TemporaryDirectory() as folder:
        config = ManagerConfig(Path(folder), f"127.0.0.1:{PORT}", "127.0.0.1", PORT, read_service_spec)
        manager = Manager(config, authority.credentials(own.id, Role.MANAGER), SteadyClock(), bootstrap=True)
        await manager.start(Bootstrap(cluster, own), ())
        try:
            node_ids = [new_id() for _ in range(agents)]
            await add_nodes(manager, [Node(id=node_id) for node_id in node_ids])
            yield manager, authority, node_ids
        finally:
            await manager.stop()


@asynccontextmanager
async def agents_in_processes(
    authority: Authority,
    node_ids: Sequence[str],
    processes: int,
    first_standby_check: float = 1.0,
    managers: Sequence[str] = (f"127.0.0.1:{PORT}",),
) -> AsyncIterator[Fleet]:
    """Start the agents in other processes, after all of them have their certificates."""
    spawn = multiprocessing.get_context("spawn")
    prepared = spawn.Barrier(processes + 1)
    common = (len(node_ids), first_standby_check, managers, prepared)
    shares = [(authority, node_ids[number::processes], *common) for number in range(processes)]
    children = [spawn.Process(target=run_fleet, args=share, daemon=True) for share in shares]
    try:
        for child in children:
            child.start()
        await asyncio.to_thread(prepared.wait, _TIMEOUT)
        yield [psutil.Process(child.pid) for child in children]
    finally:
        for child in children:
            child.kill()
            child.join()


@asynccontextmanager
async def agents_in_loop(manager: Manager, authority: Authority, node_ids: Sequence[str]) -> AsyncIterator[Fleet]:
    """Connect the agents to the manager without a network."""
    servicer = DispatcherServicer(manager._dispatcher, manager._logs)
    links = {node_id: connect_directly(servicer, authority.credentials(node_id)) for node_id in node_ids}
    running = asyncio.create_task(run_agents(links, ["here"], len(links)))
    try:
        yield []
    finally:
        running.cancel()
        await asyncio.wait([running])


async def add_nodes(manager: Manager, nodes: Sequence[Node]) -> None:
    for begin in range(0, len(nodes), _BATCH):
        batch = nodes[begin : begin + _BATCH]
        await manager.replicator.update(lambda tx, batch=batch: [tx.create(node) for node in batch])


async def wait_until(manager: Manager, condition: Callable[[], bool]) -> None:
    changed = asyncio.Event()
    unwatch = manager.store.watch(lambda commit: changed.set())
    try:
        async with asyncio.timeout(_TIMEOUT):
            while not condition():
                changed.clear()
                await changed.wait()
    finally:
        unwatch()


def ready_nodes(manager: Manager) -> int:
    return sum(node.status.state is NodeState.READY for node in manager.store.nodes())


class ReadyNodes:
    """The ids of the ready nodes in a manager's store. Each change costs the same time in clusters of all sizes.

    `downs` counts how often a worker was marked as down. The benchmarks' managers have no agents.
    """

    def __init__(self, manager: Manager) -> None:
        self._store = manager.store
        self.ids = self._stored()
        self.downs = 0
        self.unwatch = manager.store.watch(self._take)

    def _stored(self) -> set[str]:
        return {node.id for node in self._store.nodes() if node.status.state is NodeState.READY}

    def _take(self, commit: Commit) -> None:
        if commit.restored:
            self.ids = self._stored()
        for event in commit.events:
            if isinstance(event.object, Node):
                is_ready = event.object.status.state is NodeState.READY
                (self.ids.add if is_ready else self.ids.discard)(event.object.id)
                self.downs += event.object.status.state is NodeState.DOWN and event.object.role is Role.WORKER


async def until_ready(manager: Manager, count: int) -> None:
    """Wait until `count` nodes are ready."""
    ready = ReadyNodes(manager)
    await wait_until(manager, lambda: len(ready.ids) >= count)
    ready.unwatch()


async def _create(manager: Manager, name: str, replicas: int, published: bool = False) -> Service:
    endpoint = EndpointSpec(ports=(PortConfig(target_port=80),)) if published else None
    task = TaskSpec(container=ContainerSpec(image="fake"))
    spec = ServiceSpec(name, task=task, replicas=replicas, endpoint=endpoint)
    return await manager.control.create_service(spec, secrets.token_bytes(16))


async def _remove(manager: Manager, service: Service) -> None:
    await manager.control.remove_service(service.id)
    await wait_until(manager, lambda: not any(True for _ in manager.store.tasks()))


async def one_replica(manager: Manager, agents: Fleet) -> dict[str, Any]:
    """Measure the milliseconds until the task is assigned, and until it runs."""
    assigned, running = [], []
    for number in range(20):
        progress = Progress(manager)
        begin = time.monotonic()
        service = await _create(manager, f"one-{number}", 1)
        assigned.append(1000 * (await progress.reached(TaskState.ASSIGNED, 1) - begin))
        running.append(1000 * (await progress.reached(TaskState.RUNNING, 1) - begin))
        progress.close()
        await _remove(manager, service)
    return {"assigned_ms": summary(assigned), "running_ms": summary(running)}


async def many_replicas(manager: Manager, agents: Fleet, replicas: int, published: bool = False) -> dict[str, Any]:
    """Measure the seconds until all replicas are assigned, until they run, and until they are removed.

    Before the removal, measure the idle cluster.

    If `published` is true, the manager also sends each replica's address to all nodes.
    """
    watch, progress = LoopWatch(), Progress(manager)
    own, others = cpu_seconds([psutil.Process()]), cpu_seconds(agents)
    begin = time.monotonic()
    service = await _create(manager, "many", replicas, published)
    assigned = await progress.reached(TaskState.ASSIGNED, replicas) - begin
    until_assigned = cpu_seconds([psutil.Process()]) - own
    running = await progress.reached(TaskState.RUNNING, replicas) - begin
    result = {
        "replicas": replicas,
        "scheduled_s": round(assigned, 2),
        "scheduled_leader_cpu_s": round(until_assigned, 2),
        "running_s": round(running, 2),
        "running_leader_cpu_s": round(cpu_seconds([psutil.Process()]) - own, 2),
        "running_agents_cpu_s": round(cpu_seconds(agents) - others, 2),
        "longest_hold_ms": watch.stop(),
    }
    progress.close()
    result |= await idle(manager, agents)
    begin = time.monotonic()
    await _remove(manager, service)
    gone = round(time.monotonic() - begin, 2)
    await _until_all_sent(manager)
    return result | {"gone_s": gone}


async def _until_all_sent(manager: Manager) -> None:
    """Wait until no session has had a message to send for a second, so that these messages delay no other part."""
    term = manager._dispatcher._term
    assert term is not None
    quiet_since = time.monotonic()
    async with asyncio.timeout(_TIMEOUT):
        while time.monotonic() < quiet_since + 1:
            await asyncio.sleep(_TICK)
            if term._wake_queue._running:
                quiet_since = time.monotonic()


async def idle(manager: Manager, agents: Fleet) -> dict[str, Any]:
    return await measure_idle(psutil.Process(), agents)


async def measure_idle(own: psutil.Process, agents: Fleet) -> dict[str, Any]:
    """Measure an idle cluster: CPU use in per cent of a core, and the memory of the leader's process `own`."""
    begin, used, others = time.monotonic(), cpu_seconds([own]), cpu_seconds(agents)
    await asyncio.sleep(IDLE_SECONDS)
    seconds = time.monotonic() - begin
    return {
        "leader_cpu_percent": round(100 * (cpu_seconds([own]) - used) / seconds, 1),
        "agents_cpu_percent": round(100 * (cpu_seconds(agents) - others) / seconds, 1),
        "leader_pss_mb": round(own.memory_full_info().pss / 2**20, 1),
    }


async def reconnection(manager: Manager, agents: Fleet) -> dict[str, Any]:
    """Suspend all agents until their nodes are down, and resume them together.

    Measure the seconds until all nodes are ready again. Each node should be marked as down once.
    """
    count = ready_nodes(manager)
    for process in agents:
        process.suspend()
    await wait_until(manager, lambda: ready_nodes(manager) == 0)
    begin = time.monotonic()
    for process in agents:
        process.resume()
    await until_ready(manager, count)
    return {"ready_s": round(time.monotonic() - begin, 2), "suspended": count}


def cpu_seconds(processes: Sequence[psutil.Process]) -> float:
    return sum(sum(process.cpu_times()[:2]) for process in processes)


async def measure(arguments: argparse.Namespace) -> dict[str, Any]:
    results: dict[str, Any] = {"agents": arguments.agents}
    parts: dict[str, Part] = {
        "one_replica": one_replica,
        "idle": idle,
        "many_replicas": partial(many_replicas, replicas=arguments.replicas),
        "published_replicas": partial(many_replicas, replicas=arguments.replicas // 100, published=True),
    }
    if not arguments.within:
        parts["reconnection"] = reconnection
    async with leader(arguments.agents) as (manager, authority, node_ids):
        if arguments.within:
            running = agents_in_loop(manager, authority, node_ids)
        else:
            running = agents_in_processes(authority, node_ids, arguments.processes)
        async with running as fleet:
            begin, own, others = time.monotonic(), cpu_seconds([psutil.Process()]), cpu_seconds(fleet)
            nodes = ReadyNodes(manager)
            await until_ready(manager, arguments.agents)
            results["registration"] = {
                "ready_s": round(time.monotonic() - begin, 2),
                "leader_cpu_s": round(cpu_seconds([psutil.Process()]) - own, 2),
                "agents_cpu_s": round(cpu_seconds(fleet) - others, 2),
                "marked_as_down": nodes.downs,
            }
            report_progress(f"registration: {results['registration']}")
            for name, part in parts.items():
                if not arguments.only or name in arguments.only:
                    downs = nodes.downs
                    results[name] = await part(manager, fleet) | {"marked_as_down": nodes.downs - downs}
                    report_progress(f"{name}: {results[name]}")
    return results


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--agents", type=int, default=1000)
    parser.add_argument("--replicas", type=int, default=10_000)
    parser.add_argument("--processes", type=int, default=1, help="number of processes for the agents")
    parser.add_argument("--within", action="store_true", help="agents and manager in one process, without a network")
    parser.add_argument("--only", action="append", help="measure only this result (can be repeated)")
    arguments = parser.parse_args()
    configure(level="error")
    tune_interpreter()
    publish("fleet", run_on_event_loop(measure(arguments)))


if __name__ == "__main__":
    main()
