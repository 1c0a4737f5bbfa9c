"""Runs three managers, each in its own process, and reports counts from their stores."""

import asyncio
import multiprocessing
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NamedTuple, Protocol

import psutil

from benchmarks.agents import Authority
from benchmarks.fleet import PORT, ReadyNodes, add_nodes
from core import codec
from core.clock import SteadyClock
from core.event_loop import run_on_event_loop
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
from manager.dispatcher.leader_term import LeaderTerm
from manager.dispatcher.session import AgentSession
from manager.server.config import Bootstrap, ManagerConfig
from manager.server.manager import Manager
from manager.state.store import Commit, EventKind
from proto.dispatcher_pb2 import AgentMessage
from pyswarm.daemon.wire.service import read_service_spec

MANAGERS = 3
_PORTS = 10
"""The distance between the ports of two managers."""
ADDRESSES = tuple(f"127.0.0.1:{PORT + number * _PORTS}" for number in range(MANAGERS))
_REPORT_INTERVAL = 0.1
_TIMEOUT = 1800.0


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
    failed: int = 0
    """Tasks that have failed since the manager's start."""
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
        self._running = 0
        self._failed: set[str] = set()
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
            self._running = sum(map(_runs, self._manager.store.tasks()))
        leads = self._manager.is_leader
        for event in commit.events:
            item = event.object
            if isinstance(item, Task):
                self._running += -_runs(item) if event.kind is EventKind.DELETE else _runs(item) - _runs(event.old)
                if item.status.state is TaskState.FAILED:
                    self._failed.add(item.id)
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
            running=self._running,
            failed=len(self._failed),
            downs=self._ready.downs,
            new_tasks=self._new_tasks,
        )


def _runs(task: object) -> bool:
    return isinstance(task, Task) and task.status.state is TaskState.RUNNING


class Setup(NamedTuple):
    """The settings for the managers' processes."""

    authority: Authority
    cluster: bytes
    """A serialized Cluster."""
    managers: Sequence[str]
    """The ids of all managers."""
    agents: Sequence[str]
    replicas: int
    """The first manager creates a service with this number of replicas when all agents have standby sessions."""
    folder: Path


class Managers:
    """The managers' processes. The first manager creates the cluster. Call `kill` at the end."""

    def __init__(self, setup: Setup) -> None:
        self._setup = setup
        self._spawn = multiprocessing.get_context("spawn")
        self._shared: list[Any] = []
        self._children: list[Any] = []

    @property
    def processes(self) -> list[psutil.Process]:
        return [psutil.Process(child.pid) for child in self._children]

    @property
    def states(self) -> list[State]:
        return _states(self._shared)

    async def start(self) -> None:
        """Create the cluster. After `kill`, start the managers again with their stored state."""
        is_new = not self._shared
        self._shared = [self._spawn.RawArray("q", State()) for _ in range(MANAGERS)]
        for number in range(MANAGERS):
            arguments = (self._setup, number, is_new, self._shared)
            self._children.append(self._spawn.Process(target=_run, args=arguments, daemon=True))
            self._children[-1].start()
            if is_new:
                await self.until(lambda state, members=number + 1: state.leads and state.members == members)

    def kill(self) -> None:
        while self._children:
            child = self._children.pop()
            child.kill()
            child.join()

    async def until(self, condition: Callable[[State], object], first: int = 0) -> State:
        """Wait until the state of a manager meets the condition, and return this state.

        Managers before the number `first` are ignored.
        """
        async with asyncio.timeout(_TIMEOUT):
            while True:
                for state in self.states[first:]:
                    if condition(state):
                        return state
                await asyncio.sleep(_REPORT_INTERVAL)


def have_standbys(states: Sequence[State], agents: int) -> bool:
    """Return whether all agents have standby sessions with the second and the third manager."""
    return all(state.standbys >= agents for state in states[1:])


def _states(shared: Sequence[Shared]) -> list[State]:
    return [State(*one[:]) for one in shared]


def _run(setup: Setup, number: int, is_new: bool, shared: Sequence[Shared]) -> None:
    configure(level="error")
    tune_interpreter()
    run_on_event_loop(_manage(setup, number, is_new, shared))


async def _manage(setup: Setup, number: int, is_new: bool, shared: Sequence[Shared]) -> None:
    node_id, port, bootstraps = setup.managers[number], PORT + number * _PORTS, is_new and number == 0
    config = ManagerConfig(setup.folder / node_id, ADDRESSES[number], "127.0.0.1", port, read_service_spec)
    manager = Manager(config, setup.authority.credentials(node_id, Role.MANAGER), SteadyClock(), bootstrap=bootstraps)
    watch = Watch(manager)
    if bootstraps:
        await manager.start(Bootstrap(codec.load(Cluster, setup.cluster), _manager_node(node_id)), ())
        await _create_nodes(manager, setup)
    else:
        await manager.start(None, ADDRESSES[:1])
    creates_service = bootstraps
    while True:
        if creates_service and have_standbys(_states(shared), len(setup.agents)):
            creates_service = False
            task = TaskSpec(container=ContainerSpec(image="fake"))
            await manager.control.create_service(ServiceSpec("all", task=task, replicas=setup.replicas), b"benchmark")
        shared[number][:] = list(watch.state())
        await asyncio.sleep(_REPORT_INTERVAL)


def _manager_node(node_id: str) -> Node:
    return Node(id=node_id, role=Role.MANAGER, spec=NodeSpec(role=Role.MANAGER))


async def _create_nodes(manager: Manager, setup: Setup) -> None:
    nodes = [*map(_manager_node, setup.managers[1:]), *(Node(id=node_id) for node_id in setup.agents)]
    await add_nodes(manager, nodes)
