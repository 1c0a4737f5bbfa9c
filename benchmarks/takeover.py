"""Measures how a cluster with many agents survives the loss of its leader. `python -m benchmarks.takeover` prints JSON.

Each of the three managers runs in its own process. The agents, with simulated containers, run in separate processes.
After the agents have standby sessions with both followers, each agent gets several tasks. Then the idle leader is
measured, and killed.
"""

import argparse
import asyncio
import multiprocessing
import signal
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple, Protocol

import psutil

from benchmarks.agents import Authority
from benchmarks.fleet import PORT, ReadyNodes, agents_in_processes, cpu_seconds, measure_idle
from benchmarks.report import publish, report_progress
from core import codec
from core.clock import SECOND, SteadyClock
from core.event_loop import run_on_event_loop
from core.ids import new_id
from core.interpreter import tune_interpreter
from core.logs import configure
from core.model import (
    Cluster,
    ContainerSpec,
    Node,
    NodeSpec,
    Role,
    ServiceSpec,
    Task,
    TaskSpec,
    TaskState,
)
from manager.ca import new_cluster
from manager.config import Founding, ManagerConfig
from manager.dispatcher.leader_term import LeaderTerm
from manager.dispatcher.liveness import MISSED, heartbeat_period
from manager.dispatcher.session import AgentSession
from manager.manager import Manager
from manager.store import Commit, EventKind
from proto.dispatcher_pb2 import AgentMessage

_MANAGERS = 3
_PORTS = 10
"""The distance between the ports of two managers."""
_BATCH = 500
_REPORT_INTERVAL = 0.1
_TIMEOUT = 900.0
_STANDBY_SPREADS = 15
"""The agents open their standby sessions within 30 ms for each agent. This is sooner than in a real cluster."""


class State(NamedTuple):
    """The counts that a manager reports. It counts `new_tasks` only while it leads."""

    leads: int = 0
    members: int = 0
    term: int = 0
    """The Raft term."""
    standbys: int = 0
    sessions: int = 0
    """Nodes that have answered this manager in a session."""
    ready: int = 0
    running: int = 0
    downs: int = 0
    """Changes of a node's state to DOWN."""
    new_tasks: int = 0


class Shared(Protocol):
    """A `multiprocessing.Array` with the values of a State."""

    def __getitem__(self, part: slice) -> list[int]: ...
    def __setitem__(self, part: slice, values: Sequence[int]) -> None: ...


class Watch:
    """Counts nodes and tasks in a manager's store."""

    def __init__(self, manager: Manager) -> None:
        self._manager = manager
        self._ready = ReadyNodes(manager)
        self._running: set[str] = set()
        self._new_tasks = 0
        manager.store.watch(self._take)
        self._answered: set[str] = set()
        receive = LeaderTerm.receive

        def count(term: LeaderTerm, session: AgentSession, message: AgentMessage) -> None:
            self._answered.add(session.node_id)
            receive(term, session, message)

        LeaderTerm.receive = count  # type: ignore[method-assign]

    def _take(self, commit: Commit) -> None:
        if commit.restored:
            tasks = self._manager.store.tasks()
            self._running = {task.id for task in tasks if task.status.state is TaskState.RUNNING}
        leads = self._manager.is_leader
        for event in commit.events:
            item = event.object
            if isinstance(item, Task):
                runs = item.status.state is TaskState.RUNNING
                (self._running.add if runs else self._running.discard)(item.id)
                self._new_tasks += leads and event.kind is EventKind.CREATE

    def state(self) -> State:
        manager = self._manager
        return State(
            leads=int(manager.is_leader),
            members=len(manager.members),
            term=manager._raft.leadership.term,
            standbys=len(manager._dispatcher._standbys._turns),
            sessions=len(self._answered),
            ready=len(self._ready.ids),
            running=len(self._running),
            downs=self._ready.downs,
            new_tasks=self._new_tasks,
        )


class Founded(NamedTuple):
    """The contents of a new cluster."""

    cluster: bytes
    """A serialized Cluster."""
    managers: Sequence[str]
    """The ids of all managers."""
    agents: Sequence[str]
    replicas: int


def run_manager(
    authority: Authority, number: int, node_id: str, founded: Founded | None, shared: Sequence[Shared]
) -> None:
    """Run a manager until the process is killed. It creates the cluster `founded`, or joins the first manager."""
    configure(level="error")
    tune_interpreter()
    run_on_event_loop(_manage(authority, number, node_id, founded, shared))


async def _manage(
    authority: Authority, number: int, node_id: str, founded: Founded | None, shared: Sequence[Shared]
) -> None:
    port = PORT + number * _PORTS
    with TemporaryDirectory() as folder:
        config = ManagerConfig(Path(folder), f"127.0.0.1:{port}", "127.0.0.1", port, is_large=True)
        credentials = authority.credentials(node_id, Role.MANAGER)
        manager = Manager(config, credentials, SteadyClock(), founding=founded is not None)
        watch = Watch(manager)
        if founded is None:
            await manager.start(None, [f"127.0.0.1:{PORT}"])
        else:
            await manager.start(Founding(codec.load(Cluster, founded.cluster), _manager_node(node_id)), ())
            await _create_nodes(manager, founded)
        has_tasks = False
        while True:
            state = watch.state()
            if founded and not has_tasks and _have_standbys(shared, len(founded.agents)):
                has_tasks = True
                task = TaskSpec(container=ContainerSpec(image="fake"))
                spec = ServiceSpec("all", task=task, replicas=founded.replicas)
                await manager.control.create_service(spec, b"benchmark")
            shared[number][:] = list(state)
            await asyncio.sleep(_REPORT_INTERVAL)


def _have_standbys(shared: Sequence[Shared], agents: int) -> bool:
    return all(State(*one[:]).standbys >= agents for one in shared[1:])


def _manager_node(node_id: str) -> Node:
    return Node(id=node_id, role=Role.MANAGER, spec=NodeSpec(role=Role.MANAGER))


async def _create_nodes(manager: Manager, founded: Founded) -> None:
    nodes = [*map(_manager_node, founded.managers[1:]), *(Node(id=node_id) for node_id in founded.agents)]
    for begin in range(0, len(nodes), _BATCH):
        batch = nodes[begin : begin + _BATCH]
        await manager._replicator.update(lambda tx, batch=batch: [tx.create(node) for node in batch])


async def until(shared: Sequence[Shared], condition: Callable[[State], bool]) -> State:
    """Wait until one of the managers reports a state that meets the condition. Return this state."""
    async with asyncio.timeout(_TIMEOUT):
        while True:
            for state in (State(*one[:]) for one in shared):
                if condition(state):
                    return state
            await asyncio.sleep(_REPORT_INTERVAL)


async def _until_first(shared: Sequence[Shared], condition: Callable[[State], bool]) -> State:
    """Wait until the first manager's state meets the condition. Raises RuntimeError if it loses the leadership."""
    term = State(*shared[0][:]).term
    state = await until(shared[:1], lambda state: state.term != term or condition(state))
    if state.term != term or not state.leads:
        raise RuntimeError("the first manager has lost the leadership before it was killed")
    return state


async def measure(agents: int, replicas: int, agent_processes: int, freezes: bool) -> dict[str, Any]:
    cluster = new_cluster(time.time_ns(), new_id)
    authority = Authority(cluster.id, cluster.root_ca.cert, cluster.root_ca.key)
    managers = [new_id() for _ in range(_MANAGERS)]
    node_ids = [new_id() for _ in range(agents)]
    founded = Founded(codec.dump(cluster), managers, node_ids, replicas)
    spawn = multiprocessing.get_context("spawn")
    shared: list[Any] = [spawn.Array("q", State()) for _ in managers]
    processes: list[Any] = []
    with ExitStack() as stack:
        for number, node_id in enumerate(managers):
            arguments = (authority, number, node_id, None if number else founded, shared)
            process = spawn.Process(target=run_manager, args=arguments, daemon=True)
            process.start()
            stack.callback(process.kill)
            processes.append(process)
            await until(shared[:1], lambda state, members=number + 1: state.members == members)
        async with agents_in_processes(authority, node_ids, agent_processes, _STANDBY_SPREADS) as fleet:
            begin = time.monotonic()
            await _until_first(shared, lambda state: state.ready >= agents)
            ready = time.monotonic()
            report_progress(f"ready: {ready - begin:.1f} s")
            await _until_first(shared, lambda _: _have_standbys(shared, agents))
            created = time.monotonic()
            report_progress(f"standby sessions: {created - ready:.1f} s")
            await _until_first(shared, lambda state: state.running >= replicas)
            running = time.monotonic()
            report_progress(f"running: {running - created:.1f} s")
            first, *others = (psutil.Process(process.pid) for process in processes)
            idle = await measure_idle(first, fleet)
            report_progress(f"idle: {idle}")
            before = await _until_first(shared, lambda _: True)
            managers_cpu, agents_cpu = cpu_seconds(others), cpu_seconds(fleet)
            first.send_signal(signal.SIGSTOP if freezes else signal.SIGKILL)
            killed = time.monotonic()
            await until(shared[1:], lambda state: state.leads == 1)
            elected = time.monotonic()
            await until(shared[1:], lambda state: state.leads == 1 and state.sessions >= agents)
            connected = time.monotonic()
            await until(shared[1:], lambda state: state.leads == 1 and state.ready >= agents)
            all_ready = time.monotonic()
            managers_cpu, agents_cpu = cpu_seconds(others) - managers_cpu, cpu_seconds(fleet) - agents_cpu
            # Missed heartbeats show only after three periods.
            await asyncio.sleep(MISSED * heartbeat_period(SECOND, agents) / SECOND)
            after = await until(shared[1:], lambda state: state.leads == 1)
            return {
                "agents": agents,
                "ready_s": round(ready - begin, 2),
                "tasks_running_s": round(running - created, 2),
                "idle": idle,
                "elections": after.term - before.term,
                "elected_s": round(elected - killed, 2),
                "all_sessions_s": round(connected - killed, 2),
                "all_ready_s": round(all_ready - killed, 2),
                "managers_cpu_s": round(managers_cpu, 2),
                "agents_cpu_s": round(agents_cpu, 2),
                "nodes_marked_as_down": after.downs,
                "tasks_replaced": after.new_tasks,
                "tasks_running": [before.running, after.running],
                "managers_pss_mb": [round(process.memory_full_info().pss / 2**20) for process in others],
                "agents_mb": round(sum(process.memory_info().rss for process in fleet) / 2**20),
            }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--agents", type=int, default=1000)
    parser.add_argument("--tasks", type=int, default=10, help="number of tasks on each agent")
    parser.add_argument("--processes", type=int, default=1, help="number of processes for the agents")
    parser.add_argument("--freeze", action="store_true", help="suspend the leader, so that its connections stay open")
    arguments = parser.parse_args()
    configure(level="error")
    replicas = arguments.agents * arguments.tasks
    publish("takeover", run_on_event_loop(measure(arguments.agents, replicas, arguments.processes, arguments.freeze)))


if __name__ == "__main__":
    main()
