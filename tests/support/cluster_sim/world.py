"""The simulated time, network, nodes and changes of leader.

Messages are delayed, and sent again if they are lost. The messages of one agent arrive in order, as on a gRPC stream.
"""

from collections.abc import Callable
from dataclasses import replace
from heapq import heappop, heappush
from itertools import count
from random import Random

from core.clock import MILLISECOND, SECOND
from core.model import BackupSnapshot, GenericResource, Node, NodeDescription, NodeState, Resources, Task, TaskState
from core.model.tunnels import WIREGUARD
from core.settings.volumes import RESTIC, RSYNC
from manager.dispatcher.nodes import Machine, register, set_state
from manager.rules.ingress_network import create_ingress_network
from manager.state.store import Commit, EventKind
from manager.storage.feed import concerned_nodes
from manager.transactions.nodes import forget_node
from tests.support.cluster_sim import networks
from tests.support.cluster_sim.agent import SimAgent
from tests.support.cluster_sim.network_rules import NetworkRules
from tests.support.cluster_sim.volume_rules import VolumeRules
from tests.support.memory.small_cluster import SmallCluster, Writer
from tests.support.memory.stage import LINUX, make_node

HEARTBEAT_TIMEOUT = 3 * SECOND
"""Time without heartbeats after which a node is down (ns)."""
RECONNECT_TIMEOUT = HEARTBEAT_TIMEOUT + SECOND
"""Nodes that do not reconnect within this time (ns) after a change of leader are down."""
LOSS_RATE = 0.1


def described(cpus: int) -> NodeDescription:
    """Return the description of a node with two named GPUs and three unnamed SSDs as generic resources."""
    gpus = [GenericResource("gpu", id=name) for name in ("gpu-a", "gpu-b")]
    generic = (*gpus, GenericResource("ssd", value=3))
    resources = Resources(cpus * 10**9, 1 << 33, generic)
    return NodeDescription("", LINUX, resources, network_features=("overlay", WIREGUARD))


class World:
    CLUSTER = SmallCluster

    def __init__(
        self, rng: Random, nodes: int, history: int = 5, has_volumes: bool = False, agent: type[SimAgent] = SimAgent
    ) -> None:
        self._new_agent = agent
        self.rng = rng
        self.failures_ended = False
        self.job_failed_at = -1
        """When (ns) a volume's job has last been made to fail."""
        self.cluster = self.CLUSTER(history=history)
        self.agents: dict[str, SimAgent] = {}
        self.sessions: dict[str, SimAgent] = {}
        """The connected agents. The keys are node ids."""
        self.network_rules = NetworkRules(self)
        self.volume_rules = VolumeRules(self)
        self.repositories: dict[str, dict[BackupSnapshot, frozenset[int]]] = {}
        """The rows of each backup."""
        self._features = (RSYNC, RESTIC) if has_volumes else ()
        self._serial = count()
        self._events: list[tuple[int, int, Callable[[], None]]] = []
        self.cluster.write(lambda tx: create_ingress_network(tx, self.cluster.new_id()))
        self.networks = networks.lead(self)
        for store in (self.cluster.store, self.cluster.follower):
            store.watch(
                lambda commit, store=store: self._store_changed(commit) if store is self.cluster.store else None
            )
        for _ in range(nodes):
            self.add_node()

    # Time

    @property
    def now(self) -> int:
        """The true time. `cluster.now` is the leader's."""
        return self.cluster.now

    def steady_time(self) -> int:
        """Return the time of the leader's steady clock."""
        return self.now

    def after(self, delay: int, act: Callable[[], None]) -> None:
        """Call `act` after `delay` (ns)."""
        heappush(self._events, (self.now + delay, next(self._serial), act))

    def run(self, seconds: float) -> None:
        end = self.now + int(seconds * SECOND)
        self.cluster.settle()
        while self._events and self._events[0][0] <= end:
            time, _, act = heappop(self._events)
            if time > self.now:
                self.cluster.wait((time - self.now) / SECOND)
            act()
            self.cluster.settle()
        if end > self.now:
            self.cluster.wait((end - self.now) / SECOND)

    def latency(self) -> int:
        """Return the delay of one message (ns), including the time to send it again after a loss."""
        delay = self.rng.randrange(1, 200) * MILLISECOND
        while self.rng.random() < LOSS_RATE and not self.failures_ended:
            delay += SECOND
        return delay

    # Nodes and the leader

    def add_node(self) -> None:
        number = len(self.agents)
        made = make_node(f"node-{number}")
        self.cluster.put_node(replace(made, description=None, status=replace(made.status, state=NodeState.UNKNOWN)))
        description = replace(described(8), hostname=made.id, volume_features=self._features)
        self.agents[made.id] = self._new_agent(self, made.id, description)
        self.agents[made.id].connect()

    def register(self, agent: SimAgent) -> None:
        self.cluster.write(
            lambda tx: register(tx, agent.id, agent.description, Machine(addr=agent.address), self.cluster.now)
        )
        self.sessions[agent.id] = agent

    def disconnect(self, agent: SimAgent) -> None:
        """End the agent's session. The leader no longer waits for the agent's acknowledgements."""
        agent.cut()
        if self.sessions.pop(agent.id, None) is not None:
            self.networks.node_left(agent.id)
            self.network_rules.node_left(agent.id)

    def task_released(self, task_id: str) -> None:
        """Permit the task's agent to start or stop the task."""
        task = self.cluster.store.task(task_id)
        if task is not None and task.node_id in self.sessions:
            self.sessions[task.node_id].touch(task_id)

    def cut(self, agent: SimAgent, seconds: int) -> None:
        """Disconnect the node for the given time."""
        self.disconnect(agent)
        self.after(HEARTBEAT_TIMEOUT, lambda: self._check_time_out(agent, HEARTBEAT_TIMEOUT))
        self.after(seconds * SECOND, lambda: self._reconnect(agent))

    def remove_node(self, node: Node) -> None:
        self.agents[node.id].lose_all()
        self.cluster.write(lambda tx: forget_node(tx, node, self.now))

    def change_leader(self) -> None:
        """Change the leader. All nodes are UNKNOWN until they reconnect."""
        self.cluster.change_leader()
        self.networks.close()
        self.sessions.clear()
        self.network_rules.leader_changed()
        self.networks = networks.lead(self)
        for agent in self.agents.values():
            if agent.connected:
                agent.cut()
                self.after(self.latency(), lambda agent=agent: self._reconnect(agent))
        for node in list(self.cluster.store.nodes()):
            if node.status.state is not NodeState.DOWN:
                self._set_state(node.id, NodeState.UNKNOWN)
                agent = self.agents[node.id]
                agent.silent_since = self.now
                self.after(RECONNECT_TIMEOUT, lambda agent=agent: self._check_time_out(agent, RECONNECT_TIMEOUT))

    def in_cluster(self, agent: SimAgent) -> bool:
        return self.cluster.store.node(agent.id) is not None

    def _reconnect(self, agent: SimAgent) -> None:
        if not agent.connected and self.in_cluster(agent):
            agent.connect()

    def _check_time_out(self, agent: SimAgent, limit: int) -> None:
        if not agent.connected and self.in_cluster(agent) and self.now - agent.silent_since >= limit:
            agent.lose_all()
            self.networks.node_left(agent.id)
            self._set_state(agent.id, NodeState.DOWN)

    def _set_state(self, node_id: str, state: NodeState) -> None:
        self.cluster.write(lambda tx: set_state(tx, node_id, state, "", lambda _: True, self.cluster.now))

    def _store_changed(self, commit: Commit) -> None:
        for event in commit.events:
            task = event.object
            if isinstance(task, Task):
                self.network_rules.task_changed(event, task)
            elif self._features:
                for node_id in sorted(self.sessions.keys() & concerned_nodes(self.cluster.store, event)):
                    self.sessions[node_id].send_volumes()
            if isinstance(task, Task) and task.node_id in self.agents:
                agent = self.agents[task.node_id]
                agent.touch(task.id)
                if self.cluster.writer is Writer.MANAGERS and _is_ended_by_manager(event.kind, task):
                    agent.lost.add(task.id)
            elif isinstance(event.object, Node) and event.kind is EventKind.DELETE:
                self.disconnect(self.agents[event.object.id])
        self.networks.observe(commit)


def _is_ended_by_manager(kind: EventKind, task: Task) -> bool:
    """Return whether a manager deleted or rejected the task, or moves it. Its container may still run then."""
    return kind is EventKind.DELETE or task.status.state is TaskState.REJECTED or task.is_leaving
