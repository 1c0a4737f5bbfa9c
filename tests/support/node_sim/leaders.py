"""The leader is deaf, starved, or heard only by Raft.

Rule: a leader that is at fault hands over. Until then, it stops nothing, and names its own fault.
"""

from collections.abc import Callable
from functools import partial
from itertools import product

from core.model import NodeState
from core.ports import MANAGER_PORT
from manager.diagnosis.cluster import of_managers
from tests.support.node_sim.host import Host
from tests.support.node_sim.world import World

_DEAF_SECONDS = 10
_STARVED_SECONDS = 45
_DEAD_SECONDS = 3.5
"""Three missed heartbeats, and the time to store the result."""
_AFTER_A_FAULT = 15
"""After its own fault, a leader gives the nodes some time to connect again."""


def faulty_leader(world: World) -> None:
    world.rng.choices([_deaf, _starved, _irreplaceable, _all_deaf_to_agents, _sound], [8, 4, 2, 1, 4])[0](world)


def _deaf(world: World) -> None:
    """The leader's port is closed, for all nodes or only for the managers. Its own connections work."""
    managers, workers = _form(world, world.rng.choice([3, 3, 3, 5]))
    leader, watch = world.await_leader(), Watch(world)
    callers = world.rng.choice([world.hosts, world.hosts, managers])
    world.cut(product(callers, [leader]), world.rng.choice([0, MANAGER_PORT]))
    watch.wait("another manager leads", lambda: world.leader() not in (None, leader), _DEAF_SECONDS, "hands over")
    watch.wait("all nodes have a session", lambda: _has_all_sessions(world), 10, "progress")
    if world.rng.random() < 0.5:
        world.cut(())
    watch.run(3)
    world.check("no ping-pong", watch.changes == 1, f"the leader has changed {watch.changes} times")
    _check_dead_node_is_found(world, workers[0], _DEAD_SECONDS)


def _starved(world: World) -> None:
    """The leader gets so little CPU time that it only just prevents an election."""
    _form(world, 3)
    leader, watch = world.await_leader(), Watch(world)
    _starve(world, leader)
    watch.wait("another manager leads", lambda: world.leader() not in (None, leader), _STARVED_SECONDS, "hands over")
    watch.run(5)
    world.check("no ping-pong", watch.changes == 1, f"the leader has changed {watch.changes} times")


def _irreplaceable(world: World) -> None:
    """Make the leader of two managers deaf. The other one needs its vote, and so cannot replace it."""
    _, workers = _form(world, 2)
    leader, watch = world.await_leader(), Watch(world)
    world.cut(product(world.hosts, [leader]), MANAGER_PORT)
    watch.run(world.rng.uniform(12, 16))
    watch.wait("the leader names its port", partial(_blames_itself, world, leader), 10, "names its fault")
    world.cut(())
    watch.wait("all nodes have a session", lambda: _has_all_sessions(world), 12, "progress")
    watch.wait("the finding ends", lambda: not _blames_itself(world, leader), 3, "names its fault")
    _check_dead_node_is_found(world, workers[0], _AFTER_A_FAULT)


def _all_deaf_to_agents(world: World) -> None:
    """Raft works, but no manager hears a session. So no other leader would be better."""
    managers, _ = _form(world, 3)
    watch = Watch(world)
    world.tell("all sessions are dropped")
    world.network.drop_calls("/pyswarm.v1.Dispatcher/Session")
    watch.run(31)
    world.check("no ping-pong", watch.changes <= len(managers), f"the leader has changed {watch.changes} times")
    leader = world.await_leader()
    watch.wait("the leader names its port", partial(_blames_itself, world, leader), 5, "names its fault")


def _sound(world: World) -> None:
    """Other nodes fail. The leader stays, and finds them in the usual time."""
    managers, workers = _form(world, world.rng.choice([3, 3, 5]))
    leader = world.await_leader()
    others = [host for host in managers if host is not leader]
    victims = [*world.rng.sample(others, world.rng.randint(0, len(managers) // 2)), *workers]
    if world.rng.random() < 0.5:
        world.cut(product(victims, [leader]), MANAGER_PORT)
    else:
        for host in victims:
            world.tell(f"{host} loses its power")
            host.power_off()
    names = {host.name for host in victims}
    world.wait(f"{victims} are down", lambda: _down(world) == names, _DEAD_SECONDS, "finds dead nodes")
    world.run(3)
    world.check("no ping-pong", world.leader() is leader, "a sound leader has handed over")


class Watch:
    """Counts the changes of the leader, and fails if a node is marked as down or a task stops."""

    def __init__(self, world: World) -> None:
        self.changes = 0
        self._world = world
        self._leader = world.leader()
        self._tasks = [host.running_tasks for host in world.hosts]

    def run(self, seconds: float) -> None:
        end = self._world.loop.now + seconds
        self.wait("the time passes", lambda: self._world.loop.now >= end, seconds + 1, "progress")

    def wait(self, what: str, condition: Callable[[], object], seconds: float, rule: str) -> None:
        self._world.wait(what, lambda: self._observe() or condition(), seconds, rule)

    def _observe(self) -> None:
        world, leader = self._world, self._world.leader()
        if leader not in (None, self._leader):
            world.tell(f"{leader} leads")
            self._leader = leader
            self.changes += 1
        world.check("stops nothing", not _down(world), f"{leader} has marked {sorted(_down(world))} as down")
        world.check("stops nothing", self._tasks == [host.running_tasks for host in world.hosts], "tasks have moved")


def _form(world: World, managers: int) -> tuple[list[Host], list[Host]]:
    """Form a cluster, and let a random time pass. After some seconds, the agents have standby sessions."""
    hosts = world.form(managers, workers=world.rng.choice([1, 1, 2]))
    world.run(world.rng.choice([1, 1, 10]) * world.rng.random())
    return hosts


def _starve(world: World, host: Host) -> None:
    world.tell(f"{host} is starved")
    process, longest = host.process, world.rng.uniform(0.75, 0.95)
    assert process is not None

    def freeze() -> None:
        seconds = world.rng.uniform(0.8 * longest, longest)
        process.frozen_until = world.loop.now + seconds if process.is_alive else 0.0
        world.loop.call_outside(seconds + 0.01, freeze)

    freeze()


def _down(world: World) -> set[str]:
    leader = world.leader()
    nodes = leader.manager.store.nodes() if leader is not None and leader.manager is not None else ()
    return {node.description.hostname for node in nodes if node.description and node.status.state is NodeState.DOWN}


def _has_all_sessions(world: World) -> bool:
    leader = world.leader()
    return leader is not None and all(h.agent.connected and h.agent.managers[0] == leader.addr for h in world.hosts)


def _blames_itself(world: World, host: Host) -> bool:
    if host.manager is None or not host.leads:
        return False
    findings = of_managers(host.call(host.manager.control.list_nodes({"role": ["manager"]})))
    return any(item.subject and item.subject.id == host.id and str(MANAGER_PORT) in item.advice for item in findings)


def _check_dead_node_is_found(world: World, host: Host, seconds: float) -> None:
    world.tell(f"{host} loses its power")
    host.power_off()
    world.wait(f"{host} is down", lambda: _down(world) == {host.name}, seconds, "finds dead nodes")
