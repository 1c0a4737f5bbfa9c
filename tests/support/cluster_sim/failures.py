"""Random failures and changes of nodes, engines, containers and managers."""

from dataclasses import replace

from core.model import Availability, NodeState
from tests.support.cluster_sim.agent import SimAgent
from tests.support.cluster_sim.users import ZONES
from tests.support.cluster_sim.world import World, described

MAX_NODES = 7
MIN_NODES = 3
LONGEST_STALL = 600
"""Seconds."""
_STALLS = (*range(1, 27), 60, 200, LONGEST_STALL)


class Failures:
    """Random failures. ACTS lists the methods that `Simulation.act` calls."""

    ACTS = (
        "cut",
        "power_off",
        "break_engine",
        "kill_container",
        "repeat_status",
        "set_availability",
        "set_label",
        "resize",
        "add_node",
        "remove_node",
        "change_leader",
    )

    def __init__(self, world: World) -> None:
        self._world = world
        self._rng = world.rng

    def cut(self, agent: SimAgent | None = None) -> None:
        """Stall a node's daemon or cut its connection. Its containers run on."""
        if agent := agent or self._pick(self._agents()):
            self._world.cut(agent, self._rng.choice(_STALLS))

    def power_off(self, agent: SimAgent | None = None) -> None:
        if agent := agent or self._pick(self._agents()):
            seconds = self._rng.randrange(5, 40)
            self._world.cut(agent, seconds)
            agent.die(seconds)

    def break_engine(self) -> None:
        if agent := self._pick(self._agents()):
            agent.break_engine(self._rng.randrange(1, 30), containers_die=self._rng.random() < 0.5)

    def kill_container(self) -> None:
        agent = self._pick(self._agents())
        task_id = self._pick(sorted(agent.running)) if agent else None
        if agent and task_id:
            agent.exit(task_id, "task: non-zero exit (137)" if self._rng.random() < 0.7 else "")

    def repeat_status(self) -> None:
        """Let an agent report the states of its tasks again, with new messages."""
        if agent := self._pick(self._agents()):
            for task_id in sorted(agent.held):
                agent.repeat_status(task_id)

    def set_availability(self) -> None:
        if agent := self._pick(self._agents()):
            node = self._world.cluster.node(agent.id)
            spec = replace(node.spec, availability=self._rng.choice(list(Availability)))
            self._world.cluster.put_node(replace(node, spec=spec))

    def set_label(self) -> None:
        if agent := self._pick(self._agents()):
            node = self._world.cluster.node(agent.id)
            spec = replace(node.spec, labels={"zone": self._rng.choice(ZONES)})
            self._world.cluster.put_node(replace(node, spec=spec))

    def resize(self) -> None:
        """Change a node's resources. Its agent reports them in a new session."""
        if agent := self._pick(self._agents()):
            agent.description = replace(agent.description, resources=described(self._rng.randrange(2, 9)).resources)
            if agent.connected:
                agent.connect()

    def add_node(self) -> None:
        if len(self._agents()) < MAX_NODES:
            self._world.add_node()

    def remove_node(self) -> None:
        agents = self._agents()
        agent = self._pick(agents)
        if agent and len(agents) > MIN_NODES:
            self._world.remove_node(self._world.cluster.node(agent.id))

    def change_leader(self) -> None:
        self._world.change_leader()

    def _agents(self) -> list[SimAgent]:
        return [agent for agent in self._world.agents.values() if self._world.in_cluster(agent)]

    def _pick[T](self, items: list[T]) -> T | None:
        return self._rng.choice(items) if items else None


def end_failures(world: World) -> None:
    """End all failures, and give every node enough resources."""
    world.failures_ended = True
    for number, agent in enumerate(list(world.agents.values())):
        if not world.in_cluster(agent):
            continue
        node = world.cluster.node(agent.id)
        spec = replace(node.spec, availability=Availability.ACTIVE, labels={"zone": ZONES[number % len(ZONES)]})
        world.cluster.put_node(replace(node, spec=spec))
        agent.description = replace(agent.description, resources=described(100).resources, engine_error="")
        agent.repair()
        agent.connect()
    assert all(node.status.state is NodeState.READY for node in world.cluster.store.nodes())
