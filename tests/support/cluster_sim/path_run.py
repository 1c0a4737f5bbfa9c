"""The simulation of a cluster whose services mount folders of a project.

The rule: a task starts only on a folder that exists and has every row that was written to this path on any node.
"""

from collections import Counter, defaultdict
from dataclasses import replace
from itertools import count
from random import Random

from core.clock import SECOND
from core.model import (
    HostPath,
    NodeVolumes,
    PathKind,
    PathOrder,
    PathState,
    Service,
    ServiceMode,
    Task,
    UpdateOrder,
)
from manager.orchestrator.update_status import is_unfinished
from tests.support.cluster_sim.agent import SimAgent
from tests.support.cluster_sim.failures import Failures, end_failures
from tests.support.cluster_sim.volume_agent import VolumeAgent
from tests.support.cluster_sim.volume_rules import VolumeRules
from tests.support.cluster_sim.world import World
from tests.support.data.path_specs import mounting

NEW, OLD, NETWORK = "/shop/new", "/shop/old", "/shop/network"
"""At first, no node has NEW, one node has rows in OLD, and all nodes but one have mounted NETWORK."""
_SERVICES = {
    "db": (NEW, False, ServiceMode.REPLICATED),
    "backup": (NEW, True, ServiceMode.REPLICATED),
    "app": (OLD, False, ServiceMode.REPLICATED),
    "agent": (OLD, True, ServiceMode.GLOBAL),
    "web": (NETWORK, False, ServiceMode.REPLICATED),
}
_USER_ACTS = ("deploy", "deploy", "deploy", "remove", "rebalance", "make_empty_folder")


class PathAgent(VolumeAgent):
    """The part of a node that checks and creates paths."""

    def __init__(self, world: World, agent: SimAgent, network: set[int]) -> None:
        super().__init__(world, agent)
        self.folders: dict[str, set[int]] = {}
        self._network = network
        agent.volumes = self

    def _check(self) -> None:
        self._is_due = False
        if self.orders is not None:
            report = NodeVolumes(paths=tuple(map(self._state, self.orders.paths)))
            if report != self._reported:
                self._reported = report
                self.agent.report_volumes(report, self._session)
            self._is_due = True
            self.world.after(SECOND, self._check)

    def _state(self, order: PathOrder) -> PathState:
        if order.creates:
            self.folders.setdefault(order.path, set())
        rows = self.folders.get(order.path)
        if rows is None:
            return PathState(order.path_id, order.since)
        kind, is_network = PathKind.CONTENT if rows else PathKind.EMPTY, rows is self._network
        device = int(self.agent.id.rpartition("-")[2])
        return PathState(order.path_id, order.since, kind, True, is_network, device, inode=1 if is_network else 2)


class PathRules(VolumeRules):
    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.written: dict[str, set[int]] = defaultdict(set)
        self._numbers = count(1)

    def check_start(self, node: VolumeAgent, task: Task) -> None:
        assert isinstance(node, PathAgent)
        for path in (mount.source for mount in task.spec.container.mounts):
            assert path in node.folders, f"{task.name} starts on {node.agent.id}, which lacks {path}"
            assert node.folders[path] >= self.written[path], f"{task.name} starts without the rows of {path}"
            self.outcomes[f"{path} on {node.agent.id}"] += 1

    def write(self, node: VolumeAgent, task: Task) -> None:
        assert isinstance(node, PathAgent)
        for mount in task.spec.container.mounts:
            if not mount.read_only:
                self.add_row(node, mount.source)

    def add_row(self, node: PathAgent, path: str) -> None:
        row = next(self._numbers)
        node.folders.setdefault(path, set()).add(row)
        self.written[path].add(row)


class PathSimulation:
    def __init__(self, seed: int) -> None:
        self._rng = Random(seed)
        self.world = World(self._rng, nodes=0, has_volumes=True)
        self._cluster = self.world.cluster
        self.rules = self.world.volume_rules = PathRules(self.world)
        self._nodes: dict[str, PathAgent] = {}
        self._network: set[int] = set()
        for _ in range(4):
            self.add_node()
        del self._nodes["node-0"].folders[NETWORK]
        self.rules.add_row(self._nodes["node-1"], NETWORK)
        self._holder = self._rng.choice(sorted(self._nodes))
        self.rules.add_row(self._nodes[self._holder], OLD)

    def run(self, seconds: int = 120) -> Counter[str]:
        """Run random actions. Then each service must run, unless the node with its data was removed."""
        failures, end = Failures(self.world), self.world.now + seconds * SECOND
        while self.world.now < end:
            act = self._rng.choice((*_USER_ACTS, *_USER_ACTS, *Failures.ACTS))
            getattr(self if hasattr(self, act) else failures, act)()
            self.world.run(self._rng.expovariate(1 / 1.5))
        end_failures(self.world)
        self.world.run(60)
        for service in list(self._cluster.store.services()):
            self.deploy(service.spec.name)  # resumes a paused update
        self.world.run(120)
        for service in self._cluster.store.services():
            path = self._cluster.store.named(HostPath, _SERVICES[service.spec.name][0])
            assert path is not None
            if self._cluster.store.node(path.node_id) is not None or path.spec.name == NETWORK:
                running = [task for task in self._cluster.running(service.id) if task in self._cluster.live(service.id)]
                assert len(running) == (service.spec.replicas or 1), f"{service.spec.name} does not settle"
        return self.rules.outcomes

    def add_node(self) -> None:
        self.world.add_node()
        agent = list(self.world.agents.values())[-1]
        self._nodes[agent.id] = PathAgent(self.world, agent, self._network)
        self._nodes[agent.id].folders[NETWORK] = self._network
        agent.connect()

    def remove_node(self) -> None:
        """Remove a node. The cluster cannot know of data that no node has reported, so the holder of OLD stays."""
        nodes = [node for node in self._cluster.store.nodes() if node.id != self._holder]
        if len(nodes) > 3:
            self.world.remove_node(self._rng.choice(nodes))

    def deploy(self, name: str = "") -> None:
        name = name or self._rng.choice(sorted(_SERVICES))
        path, read_only, mode = _SERVICES[name]
        options = f"project,create,node={self._rng.choice(sorted(self._nodes))}"
        spec = mounting(
            path, replicas=self._rng.randrange(1, 4), options=options, read_only=read_only, name=name, mode=mode
        )
        spec = replace(spec, task=replace(spec.task, force_update=self._rng.randrange(3)))
        if (service := self._cluster.store.service_by_name(name)) is not None:
            self._cluster.update(service.id, spec)
        else:
            self._cluster.create(spec)

    def remove(self) -> None:
        if service := self._pick():
            self._cluster.remove_service(service.id)

    def rebalance(self) -> None:
        if (service := self._pick()) and service.spec.mode is ServiceMode.REPLICATED and not is_unfinished(service):
            self._cluster.rebalance(service.id, 1, self._rng.choice(list(UpdateOrder)))

    def make_empty_folder(self) -> None:
        node = self._nodes[self._rng.choice(sorted(self._nodes))]
        node.folders.setdefault(self._rng.choice([NEW, OLD, NETWORK]), set())

    def _pick(self) -> Service | None:
        services = sorted(self._cluster.store.services(), key=lambda service: service.id)
        return self._rng.choice(services) if services else None
