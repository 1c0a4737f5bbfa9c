"""A cluster in memory with the leader's real control API, store and controllers.

Each change takes full effect at once: every proposal is committed, and `InstantAgents` replaces the nodes' agents.
"""

import hashlib
from collections.abc import AsyncGenerator, Callable, Sequence
from dataclasses import replace
from time import time_ns
from zlib import crc32

from core.clock import MILLISECOND, SECOND
from core.ids import new_id
from core.model import (
    Cluster,
    ContainerSpec,
    ContainerStatus,
    Image,
    ImageStatus,
    LogBlock,
    LogLine,
    LogOptions,
    Node,
    NodeDescription,
    NodeSpec,
    NodeState,
    NodeStatus,
    NodeVolumes,
    PathKind,
    PathState,
    Platform,
    Plugin,
    Release,
    Resources,
    Role,
    Service,
    ServiceSpec,
    Task,
    TaskSpec,
    TaskState,
    TaskStatus,
)
from core.model.traffic import NO_REPORTS
from core.settings.defaults import grace_period
from core.settings.volumes import SHORTEST_INTERVAL
from identity.certificates import root_fingerprint
from manager.ca import signing
from manager.control import Control
from manager.controllers import new_controllers
from manager.images.holders import copying
from manager.images.keeper import ImageKeeper
from manager.images.orders import record_status
from manager.orchestrator.rollout import PLACEMENT_LIMIT
from manager.orchestrator.update import UpdateSupervisor
from manager.releases.controller import LEADER_GRACE, ReleaseSupervisor
from manager.releases.trial_supervisor import TrialSupervisor
from manager.routing.traffic import ServiceTraffic
from manager.rules.ingress_network import create_ingress_network
from manager.rules.paths import orders_of
from manager.rules.releases import is_timed_by_release
from manager.scheduler.memory import UNMEASURED, MemoryUse
from manager.state.controller_runner import ControllerRunner
from manager.state.replicator import Replicator
from manager.state.store import Commit, Event, Store, Transaction, encode_entry
from manager.state.store.entry_parts import parts_of
from manager.storage.volumes.keeper import VolumeKeeper
from manager.workloads.autoscaler.controller import Autoscaler
from manager.workloads.cron import CronScheduler
from manager.workloads.one_offs import Leases
from raft import MAX_COMMAND, Member
from tests.support.fakes.clock import ManualClock
from tests.support.memory.one_manager import LoneConsensus

START = 1_795_244_780 * SECOND
HOUR = 3600 * SECOND
DESCRIPTION = NodeDescription(
    platform=Platform("x86_64", "linux"),
    resources=Resources(2 * 10**9, 25_276_502_016),
    engine_version="20.10.24+dfsg1",
    plugins=(Plugin("Log", "awslogs"), Plugin("Log", "fluentd")),
    network_features=("overlay", "ipv6", "published-ports", "wireguard"),
)
_MESSAGES = {
    TaskState.READY: "ready",
    TaskState.RUNNING: "started",
    TaskState.COMPLETE: "finished",
    TaskState.SHUTDOWN: "shutdown",
}


class MemoryCluster:
    """A cluster to which tests add nodes, services, log lines of containers (`lines`) and errors (`error`)."""

    def __init__(self) -> None:
        self.clock = ManualClock(START)
        self.store = Store()
        self.error: Exception | None = None
        """If set, all calls that read the cluster raise this error."""
        self.read_barriers = 0
        """The number of reads for which a follower would have asked the leader."""
        self.lines: list[LogLine] = []
        self.log_options: LogOptions | None = None
        self.unreachable: set[str] = set()
        """The IDs of managers that cannot be reached."""
        self.agents = InstantAgents()
        self.replicator = Replicator(self.store, _Settling(self.store, self.clock, self.agents), self.clock)
        self.memory = UNMEASURED
        self.control = Control(
            self.store,
            self.replicator,
            self.clock,
            read_barrier=self._respond,
            members=self.members,
            logs=lambda *asked: self.logs(*asked),
            is_suspect=lambda node_id: False,
            invite=lambda node_id, invitation: None,
            measure_memory=self._measure_memory,
        )

    async def _measure_memory(self, stack: str) -> MemoryUse:
        return self.memory

    def make_ages_steady(self) -> None:
        """Advance the clock, so that the age of a new object in Docker's output does not change for half an hour.

        Docker's command compares the object's time with the real time, and rounds the age to the nearest hour. So
        the clock is set to differ from the real time by whole hours.
        """
        self.clock.advance((time_ns() - self.clock.now()) % HOUR)

    async def create_cluster(self, cluster: Cluster, hostname: str) -> Node:
        def create(tx: Transaction) -> None:
            tx.create(cluster)
            create_ingress_network(tx, new_id())

        await self.replicator.update(create)
        return await self.add_node(hostname, Role.MANAGER)

    async def add_node(self, hostname: str, role: Role = Role.WORKER) -> Node:
        node = Node(
            id=new_id(),
            spec=NodeSpec(role=role),
            role=role,
            description=replace(DESCRIPTION, hostname=hostname),
            status=NodeStatus(NodeState.READY, addr=f"10.231.0.{len(self.nodes) + 1}"),
            volumes=NodeVolumes(),
        )
        await self.replicator.update(lambda tx: tx.create(node))
        return self.nodes[node.id]

    async def run(self, name: str, replicas: int = 1) -> Service:
        task = TaskSpec(container=ContainerSpec(image="busybox"))
        return await self.control.create_service(ServiceSpec(name, task=task, replicas=replicas), name.encode())

    async def remove_wireguard(self) -> None:
        """Make all nodes unable to encrypt networks."""
        for node in list(self.store.nodes()):
            features = tuple(item for item in node.description.network_features if item != "wireguard")
            description = replace(node.description, network_features=features)
            await self.write(lambda tx, node=node, description=description: tx.change(node, description=description))

    async def write(self, change: Callable[[Transaction], None]) -> None:
        await self.replicator.update(change)

    @property
    def cluster(self) -> Cluster:
        assert self.store.cluster is not None
        return self.store.cluster

    @property
    def nodes(self) -> dict[str, Node]:
        return {node.id: node for node in self.store.nodes()}

    @property
    def services(self) -> dict[str, Service]:
        return {service.id: service for service in self.store.services()}

    @property
    def tasks(self) -> dict[str, Task]:
        return {task.id: task for task in self.store.tasks()}

    def members(self) -> tuple[Member, ...]:
        managers = [node for node in self.nodes.values() if node.role is Role.MANAGER]
        return tuple(
            Member(node.id, f"{node.status.addr}:2377", node.id not in self.unreachable, leader=position == 0)
            for position, node in enumerate(managers)
        )

    async def logs(
        self, service_ids: Sequence[str], task_ids: Sequence[str], options: LogOptions
    ) -> AsyncGenerator[LogBlock]:
        self.log_options = options
        for line in self.lines:
            if line.service_id in service_ids or line.task_id in task_ids:
                yield LogBlock.of([line])

    async def _respond(self) -> None:
        self.read_barriers += 1
        if self.error is not None:
            raise self.error


class _ImageKeeperWithoutTimer(ImageKeeper):
    """Does not advance the clock to the next clean-up, so that new images stay new."""

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        wake_up = super().step(tx, events, now)
        return wake_up if wake_up is not None and wake_up < now + SECOND else None


class _CanariesWithoutTimer(TrialSupervisor):
    """Does not advance the clock, because a canary can wait for ever. It continues at the next change."""

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        wake_up = super().step(tx, events, now)
        return now if wake_up == now else None


class _CronWithoutTimer(CronScheduler):
    """Does not advance the clock, because a schedule never ends. Runs that are due start at the next change."""

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        wake_up = super().step(tx, events, now)
        return now if wake_up == now else None


class _VolumesWithShortTimer(VolumeKeeper):
    """Advances the clock only by the shortest interval of backups, because a check can wait for a node for ever."""

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        wake_up = super().step(tx, events, now)
        return wake_up if wake_up is not None and wake_up <= now + SHORTEST_INTERVAL else None


class _UpdatesWithoutEndlessTimer(UpdateSupervisor):
    """Does not advance the clock for a release's task without a node, which waits for as long as the release runs."""

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        wake_up = super().step(tx, events, now)
        is_late = wake_up is not None and wake_up >= now + PLACEMENT_LIMIT
        return None if is_late and any(is_timed_by_release(tx, service) for service in tx.services()) else wake_up


class _ReleasesWithShortTimer(ReleaseSupervisor):
    """Advances the clock only for half a minute after a change of a release or service. A release can wait for ever."""

    def start(self, tx: Transaction, now: int) -> int | None:
        self._until = now
        return super().start(tx, now - LEADER_GRACE)

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        if any(isinstance(event.object, Release | Service) for event in events):
            self._until = now + 30 * SECOND
        wake_up = super().step(tx, events, now)
        return wake_up if wake_up is not None and wake_up <= max(self._until, now + MILLISECOND) else None


class _Settling(LoneConsensus):
    """Commits a change, then runs the controllers until no work is left. Advances the clock to each wake-up time."""

    def __init__(self, store: Store, clock: ManualClock, agents: InstantAgents) -> None:
        super().__init__(store)
        self._clock = clock
        canaries = _CanariesWithoutTimer(new_id, lambda _: ServiceTraffic())
        # The autoscaler's timer never ends, and no node reports a load here. Leases would end at once.
        left_out = (ImageKeeper, Autoscaler, Leases)
        usual = (item for item in new_controllers(new_id, lambda _: False) if not isinstance(item, left_out))
        controllers = (canaries if isinstance(item, TrialSupervisor) else item for item in usual)
        controllers = (_CronWithoutTimer(lambda _: False) if isinstance(c, CronScheduler) else c for c in controllers)
        controllers = (_VolumesWithShortTimer(new_id) if isinstance(c, VolumeKeeper) else c for c in controllers)
        updates = _UpdatesWithoutEndlessTimer(new_id)
        controllers = (updates if isinstance(item, UpdateSupervisor) else item for item in controllers)
        releases = _ReleasesWithShortTimer(new_id, lambda _: NO_REPORTS, lambda _: ServiceTraffic())
        self._runner = ControllerRunner([releases, *controllers, _ImageKeeperWithoutTimer(), agents])
        self._wake_up: int | None = None
        self._events: list[Event] = []
        store.watch(self._take)

    async def propose(self, command: bytes, request_id: bytes) -> int:
        index = await super().propose(command, request_id)
        while self._events or self._wake_up is not None:
            if not self._events and self._wake_up is not None:
                self._clock.advance(max(0, self._wake_up - self._clock.now()))
            await self._settle()
        return index

    async def _settle(self) -> None:
        events, self._events = self._events, []
        transaction = self._store.transaction()
        self._wake_up = self._runner.run_turn(transaction, events, self._clock.now())
        changes = transaction.changes()
        transaction.rollback()
        if changes:
            entry = encode_entry(changes, self._clock.now(), self._store.spec)
            for part in parts_of(entry, changes, new_id().encode(), MAX_COMMAND) or [entry]:
                await super().propose(part, new_id().encode())

    def _take(self, commit: Commit) -> None:
        self._events.extend(commit.events)


class InstantAgents:
    """Implements `manager.state.controller_runner.Controller`. Updates tasks and nodes at once, in place of agents."""

    def __init__(self) -> None:
        self.away: set[str] = set()
        """IDs of nodes whose agents do not renew their certificates."""
        self.stops_tasks = True
        self.container = ContainerStatus("c" * 64, pid=4711)
        """The status of each container that starts."""
        self.kills_tasks = False
        """Whether the tasks do not stop within their grace period."""
        self.crashes: set[str] = set()
        """The images whose tasks fail at their start. Limit their restarts, or the cluster never settles."""
        self.image_errors: dict[str, str] = {}
        """By node id: why the node cannot store images."""

    def start(self, tx: Transaction, now: int) -> int | None:
        return self.step(tx, (), now)

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        for node in list(tx.nodes()):
            changed = replace(node if node.id in self.away else _certified(tx, node), role=node.spec.role)
            changed = _with_paths(tx, changed)
            if changed != node:
                tx.update(changed)
        for task in list(tx.tasks()):
            if task.desired_state > TaskState.RUNNING and not self.stops_tasks:
                continue
            state = min(task.desired_state, TaskState.SHUTDOWN)
            if TaskState.ASSIGNED <= task.status.state < min(state, TaskState.COMPLETE):
                self._report(tx, task, state, now)
        for image in tx.all(Image):
            for holder in copying(tx, image):
                error = self.image_errors.get(holder.node_id, "")
                record_status(tx, holder.node_id, ImageStatus(image.id, holder.since, not error, error))
        return None

    def _report(self, tx: Transaction, task: Task, state: TaskState, now: int) -> None:
        container = self.container if state >= TaskState.RUNNING else None
        if state is TaskState.SHUTDOWN and self.kills_tasks:
            container = replace(self.container, exit_code=137, killed_after=grace_period(task.spec.container))
        status = TaskStatus(now, state, _MESSAGES[state], container=container)
        if state is TaskState.RUNNING and task.spec.container.image in self.crashes:
            status = replace(status, state=TaskState.FAILED, err="task: non-zero exit (1)")
        tx.update(replace(task, status=status))


async def make_native(cluster: MemoryCluster, nodes: list[Node]) -> None:
    def describe(tx: Transaction) -> None:
        for node in (tx.node(node.id) for node in nodes):
            labels = {"pyswarm.executor": "native"}
            tx.update(replace(node, description=replace(node.description, engine_labels=labels, plugins=())))

    await cluster.write(describe)


def _with_paths(tx: Transaction, node: Node) -> Node:
    """Return `node` with its report on paths. It has its own empty folder at each path."""
    states = tuple(
        PathState(order.path_id, order.since, PathKind.EMPTY, is_folder=True, device=crc32(node.id.encode()), inode=1)
        for order in orders_of(tx, node.id)
    )
    return node if node.volumes is None else replace(node, volumes=replace(node.volumes, paths=states))


def _certified(tx: Transaction, node: Node) -> Node:
    """Return `node` with the current trusted roots, and with a new certificate if the node needs one."""
    if tx.cluster is None or node.description is None:
        return node
    root = signing(tx.cluster.root_ca)
    held = node.description.certificate_issuer
    issuer = root_fingerprint(root.cert) if node.certificate_due or not held else held
    trusted = hashlib.sha256(root.trusted).hexdigest()
    return replace(node, description=replace(node.description, certificate_issuer=issuer, trust_root=trusted))
