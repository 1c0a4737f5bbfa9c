"""Many real agents and slow managers in simulated time.

The managers run the product's dispatcher and controllers. They share one store, as if each log entry reached all of
them at once. Each message and each log entry takes simulated CPU time of its manager.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from random import Random

from core.clock import SECOND
from core.errors import DeadlineExceeded, Unavailable
from core.ids import new_id
from core.model import ContainerSpec, Node, NodeState, Role, Service, ServiceSpec, Task, TaskSpec, TaskState
from core.timing import Timeouts
from identity.keys import new_key_and_csr
from identity.model import NodeIdentity
from identity.root import issue
from manager.ca import new_cluster
from manager.controllers import new_controllers
from manager.dispatcher import Dispatcher, DispatcherServicer
from manager.feeds import new_feeds
from manager.server.leader import LeaderLoop
from manager.state.replicator import Replicator
from manager.state.store import Commit, EventKind, Store
from manager.streams.logbroker import LogBroker
from raft import Leadership, Member
from tests.support.fakes.fake_executor import FakeExecutor
from tests.support.fakes.no_published_ports import NoPublishedPorts
from tests.support.fakes.programs import Program, ProgramLoop
from tests.support.memory.direct import DirectStream, Message
from tests.support.memory.one_manager import LoneConsensus
from worker.agent import Agent
from worker.database import MemoryDatabase

ADDRESSES = ("m1:2377", "m2:2377", "m3:2377")
_START = 1_800_000_000 * SECOND
_YEAR = 365 * 24 * 3600 * SECOND
_HANG_SECONDS = 300
SETTLE_LIMIT = 240.0
"""The longest time until all nodes are connected and all tasks run, in simulated seconds."""


@dataclass(frozen=True)
class Costs:
    """CPU time of a manager in seconds."""

    connection: float
    """To accept a node's connection and read its registration."""
    registration: float
    """To store the registration, before the manager sends the node's tasks."""
    message: float
    entry: float
    """For each log entry, in addition to the time for its bytes."""
    byte: float


_DISK = 0.005
"""Seconds until a log entry is stored on a majority of the managers."""


class LoopClock:
    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop

    def now(self) -> int:
        return _START + int(self._loop.time() * SECOND)


class SlowConsensus(LoneConsensus):
    def __init__(self, store: Store, program: Program, costs: Costs) -> None:
        super().__init__(store)
        self._program = program
        self._costs = costs

    async def propose(self, command: bytes, request_id: bytes) -> int:
        self._program.compute(self._costs.entry + self._costs.byte * len(command))
        await asyncio.sleep(_DISK)
        return await super().propose(command, request_id)

    def members(self) -> tuple[Member, ...]:
        return tuple(Member(addr, addr, reachable=True, leader=False) for addr in ADDRESSES)


class SlowManager:
    def __init__(self, loop: ProgramLoop, store: Store, costs: Costs) -> None:
        self.program = Program(loop)
        self._costs = costs
        clock = LoopClock(loop)
        self.consensus = SlowConsensus(store, self.program, costs)
        self.replicator = Replicator(store, self.consensus, clock)
        self.dispatcher = Dispatcher(
            store,
            self.replicator,
            clock,
            new_id,
            self.consensus.members,
            lambda: self.consensus.leadership,
            lambda: self._loop.wake(),
            lambda: asyncio.sleep(0),  # messages wait in the same queue as this program's tasks
            self.consensus.transfer_leadership,
            partial(new_feeds, self.replicator, new_id),
        )
        self._loop = LeaderLoop(
            store, self.replicator, clock, lambda: new_controllers(new_id, self.dispatcher.is_suspect)
        )
        self._logs = LogBroker(store, self.dispatcher.sessions, clock, new_id)
        self._servicer = DispatcherServicer(self.dispatcher, self._logs)
        self._leading: list[asyncio.Task[None]] = []

    def follow(self, leadership: Leadership) -> None:
        self.consensus.leadership = leadership
        for task in self._leading:
            task.cancel()
        self._leading = []
        if leadership.is_leader:
            self._leading = [
                self.program.create_task(work) for work in (self.dispatcher.run(), self._logs.run(), self._loop.run())
            ]

    def open_stream(self, certificate: bytes) -> DirectStream:
        return DirectStream(self._servicer, certificate, self.program.create_task, self._handle)

    def _handle(self, message: Message) -> None:
        kind = message.WhichOneof("body")
        costs = {"register": self._costs.connection, "welcome": self._costs.registration}
        self.program.compute(costs.get(kind, self._costs.message))


class LargeCluster:
    def __init__(self, nodes: int, costs: Costs) -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, ProgramLoop)
        self.store = Store()
        self.managers = {addr: SlowManager(loop, self.store, costs) for addr in ADDRESSES}
        self.node_ids = [f"node-{number}" for number in range(nodes)]
        self._certificates: dict[str, bytes] = {}
        self._executors = {node_id: FakeExecutor(node_id) for node_id in self.node_ids}
        self._databases = {node_id: MemoryDatabase() for node_id in self.node_ids}
        self._agents: list[asyncio.Task[None]] = []
        self.links: list[_Link] = []
        """The agents' open connections."""
        self.leader = ""
        self._hanging: set[str] = set()
        self._term = 0
        self._replicas = 0
        self._clock = LoopClock(loop)

    async def bootstrap(self) -> None:
        cluster = new_cluster(_START, new_id)
        _, request = new_key_and_csr()
        for node_id in self.node_ids:
            identity = NodeIdentity(node_id, Role.WORKER, cluster.id)
            self._certificates[node_id] = issue(
                cluster.root_ca.cert, cluster.root_ca.key, request, identity, _START, _YEAR
            )
        replicator = Replicator(self.store, LoneConsensus(self.store), self._clock)
        await replicator.update(lambda tx: [tx.create(cluster), *(tx.create(Node(id=key)) for key in self.node_ids)])

    def elect(self, leader: str) -> None:
        """Let the manager at this address lead. An empty address ends the present leader's term."""
        self.leader = leader
        self._term += 1
        for addr, manager in self.managers.items():
            manager.follow(Leadership(self._term, leader_id=leader, leader_addr=leader, is_leader=addr == leader))

    def hang_leader(self) -> None:
        """Stop the leader's program. Each connection to it breaks when its ping has timed out, as with gRPC."""
        leader = self.managers[self.leader]
        leader.program.compute(_HANG_SECONDS)
        self._hanging.add(self.leader)
        for link in self.links:
            if link.manager is leader:
                asyncio.get_running_loop().call_later(link.timeouts.ping + link.timeouts.ping_response, link.miss_ping)

    async def create_service(self, name: str, replicas: int) -> None:
        spec = ServiceSpec(name, task=TaskSpec(container=ContainerSpec(image="fake")), replicas=replicas)
        leader = self.managers[self.leader]
        self._replicas += replicas
        await leader.program.create_task(leader.replicator.update(lambda tx: tx.create(Service(id=name, spec=spec))))

    def is_complete(self) -> bool:
        """Return whether all nodes have a session with the leader, and all replicas run."""
        sessions = self.managers[self.leader].dispatcher.sessions
        return (
            len(sessions) == len(self.node_ids)
            and all(node.status.state is NodeState.READY for node in self.store.nodes())
            and sum(task.status.state is TaskState.RUNNING for task in self.store.tasks()) == self._replicas
        )

    def start_agents(self, interval: float = 0.0) -> None:
        """Start the agents one after the other. `interval` is in seconds."""

        async def run(number: int, node_id: str) -> None:
            await asyncio.sleep(number * interval)
            await self.agent(node_id, self._executors[node_id], self._databases[node_id]).run()

        self._agents = [asyncio.create_task(run(*numbered)) for numbered in enumerate(self.node_ids)]

    async def stop_agents(self) -> None:
        for agent in self._agents:
            agent.cancel()
        await asyncio.wait(self._agents)

    def remove_containers(self) -> None:
        for executor in self._executors.values():
            executor.containers.clear()

    def agent(
        self, node_id: str, executor: FakeExecutor, database: MemoryDatabase, addr: str = "", machine_id: str = ""
    ) -> Agent:
        """Return an agent with the node's certificate. It does not run yet."""

        @asynccontextmanager
        async def connect(addr: str, timeouts: Timeouts) -> AsyncIterator[_Link]:
            if addr in self._hanging:
                await asyncio.sleep(timeouts.connection)
                raise DeadlineExceeded("the manager did not answer the TLS handshake")
            link = _Link(self.managers[addr], self._certificates[node_id], timeouts)
            self.links.append(link)
            try:
                yield link
            finally:
                self.links.remove(link)

        return Agent(
            connect=connect,
            managers=ADDRESSES,
            executor=executor,
            database=database,
            published_ports=NoPublishedPorts(),
            clock=self._clock,
            rng=Random(node_id + addr),
            on_info=lambda info: None,
            addr=addr,
            machine_id=machine_id,
        )


class _Link:
    def __init__(self, manager: SlowManager, certificate: bytes, timeouts: Timeouts) -> None:
        self.manager = manager
        self.timeouts = timeouts
        self._stream: DirectStream | None = None
        self._certificate = certificate

    is_open = False

    def Session(self) -> DirectStream:
        self._stream = self.manager.open_stream(self._certificate)
        return self._stream

    def miss_ping(self) -> None:
        if self._stream is not None:
            self._stream.fail(Unavailable("the ping was not answered"))


class Disturbances:
    """Records nodes that are marked as down, and tasks that are stopped, replaced or moved."""

    def __init__(self, cluster: LargeCluster) -> None:
        self.found: list[str] = []
        self.services_complete = False
        """Whether all services have their tasks. If so, each new task replaces another task."""
        cluster.store.watch(self._observe)

    def _observe(self, commit: Commit) -> None:
        for event in commit.events:
            item = event.object
            if isinstance(item, Node) and item.status.state is NodeState.DOWN:
                self.found.append(f"{item.id} is down: {item.status.message}")
            elif isinstance(item, Task) and (self.services_complete or event.kind is EventKind.DELETE):
                old = event.old
                if not isinstance(old, Task) or (old.node_id, old.desired_state) != (item.node_id, item.desired_state):
                    self.found.append(f"{event.kind.name} of {item.id}: {item.desired_state.name} on {item.node_id}")


async def settle(cluster: LargeCluster, disturbances: Disturbances) -> None:
    """Wait until all nodes are connected and all tasks run. Fail if there were disturbances."""
    now = asyncio.get_running_loop().time
    start = now()
    async with asyncio.timeout(SETTLE_LIMIT):
        while not cluster.is_complete():  # noqa: ASYNC110, there is no event to wait for
            await asyncio.sleep(1)
    print(f"complete after {now() - start:.0f} simulated seconds")
    assert disturbances.found[:10] == []
