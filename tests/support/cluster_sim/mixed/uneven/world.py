"""A simulated cluster whose managers run on its nodes, so that it can be without a leader."""

from collections.abc import Callable, Collection
from dataclasses import replace
from functools import cached_property, partial
from random import Random

from core.clock import SECOND
from core.model import BackupSnapshot, NodeSpec, Role
from manager.state.store import Change
from tests.support.cluster_sim.mixed.uneven.agent import UnevenAgent
from tests.support.cluster_sim.mixed.uneven.certificates import Certificates
from tests.support.cluster_sim.mixed.uneven.leader_clock import LeaderClock
from tests.support.cluster_sim.mixed.world import MixedWorld
from tests.support.memory.small_cluster import SmallCluster

RETRY = 2 * SECOND
"""The time between two attempts of a node to connect."""


class _Managers(SmallCluster):
    has_leader = True

    def stop_leading(self) -> None:
        self.has_leader = False
        self._events, self._wake_up = [], None

    def _commit(self, changes: list[Change]) -> None:
        assert self.has_leader, "the simulation writes without a leader"
        super()._commit(changes)


class UnevenWorld(MixedWorld):
    CLUSTER, AGENT = _Managers, UnevenAgent

    def __init__(self, rng: Random, nodes: int, cpus: int) -> None:
        self.ip_version = rng.choice([4, 4, 6])
        self.manager_ids = [f"node-{number}" for number in range(rng.choice([1, 3]))]
        self.broken_links: list[set[str]] = []
        """The pairs of nodes between which the packets of containers are lost."""
        self.port_tasks: Collection[str] = ()
        """The ids of the tasks to which the leader sends the visitors."""
        self.on_leader: list[Callable[[], None]] = []
        """The functions are called when the cluster loses or gets a leader."""
        self.on_refusal: list[Callable[[UnevenAgent], None]] = []
        """The functions get a node that cannot connect to the leader, because of a certificate's dates."""
        self.on_backup: list[Callable[[UnevenAgent, str, BackupSnapshot, list[BackupSnapshot]], None]] = []
        """The functions get a volume's home, its name, its new snapshot, and the snapshots that are kept."""
        self._leader_error = 0
        """By how much (ns) the leader's time is ahead."""
        self.leader_clock: LeaderClock | None = None
        self._steady_error = 0
        super().__init__(rng, nodes, cpus)
        self.leader: UnevenAgent | None = self.agents[self.manager_ids[0]]
        self.leader.steady_clock.is_set = True  # it has led for long, whereas a cold start would delay all deletions
        self._take_over_clock()
        machines = ", ".join(agent.description.platform.architecture for agent in self.agents.values())
        self.story.tell(f"{len(self.manager_ids)} managers, IPv{self.ip_version}; {machines}")

    @property
    def now(self) -> int:
        return self.cluster.now - self._leader_error

    def steady_time(self) -> int:
        return self.now + self._steady_error

    def set_leaders_time(self, time: int) -> None:
        self._leader_error, self.cluster.now = time - self.now, time

    @cached_property
    def certificates(self) -> Certificates:
        return Certificates(self)

    def usual_spec(self, node_id: str) -> NodeSpec:
        return replace(super().usual_spec(node_id), role=Role.MANAGER if node_id in self.manager_ids else Role.WORKER)

    def reaches(self, one: UnevenAgent, other: UnevenAgent) -> bool:
        """Return whether the containers of two nodes can exchange packets."""
        if not (one.machine.is_on and other.machine.is_on):
            return False
        return one.machine.ip_version == other.machine.ip_version and {one.id, other.id} not in self.broken_links

    def resume_probes(self) -> None:
        """Call this after each change that a probe could notice."""
        for agent in self.agents.values():
            agent.networks_held.probes.resume()

    def cut(self, agent: UnevenAgent, seconds: int) -> None:
        agent.is_cut = True
        self.after(seconds * SECOND, partial(self._end_cut, agent))
        super().cut(agent, seconds)
        if self.leader is not None and not self._has_quorum(self.leader, are_connected=True):
            self._lose_leader()

    def change_leader(self) -> None:
        if self.leader is not None:
            self._lose_leader()

    def _end_cut(self, agent: UnevenAgent) -> None:
        agent.is_cut = False
        self.resume_probes()

    def _has_quorum(self, candidate: UnevenAgent, are_connected: bool = False) -> bool:
        """The dates of certificates matter only for new connections."""
        others = (self.agents[node_id] for node_id in self.manager_ids if node_id != candidate.id)
        running = (other for other in others if not other.is_cut)
        votes = 1 + sum(are_connected or self.certificates.allow_connection(candidate, other) for other in running)
        return not candidate.is_cut and 2 * votes > len(self.manager_ids)

    def _lose_leader(self) -> None:
        self.story.tell(f"{self.leader.id} no longer leads")
        self.leader_clock.close()
        self.leader = self.leader_clock = None
        self.cluster.stop_leading()
        self.networks.close()
        self.sessions.clear()
        for agent in self.agents.values():
            if agent.connected:
                agent.cut()
                self.after(self.latency(), partial(self._reconnect, agent))
        for notify in self.on_leader:
            notify()

    def _elect(self) -> None:
        candidates = [agent for agent in map(self.agents.get, self.manager_ids) if self._has_quorum(agent)]
        if not candidates:
            return
        self.leader = self.rng.choice(candidates)
        self.cluster.has_leader = True
        self.story.tell(f"{self.leader.id} leads")
        for notify in self.on_leader:
            notify()
        self._take_over_clock()
        super().change_leader()

    def _take_over_clock(self) -> None:
        self.leader_clock = LeaderClock(self, self.leader)
        self._steady_error = self.leader_clock.steady_error
        self.leader_clock.begin()

    def _reconnect(self, agent: UnevenAgent) -> None:
        if agent.connected or agent.is_cut:
            return
        if self.leader is None:
            self._elect()
        if self.leader is not None and self.certificates.allow_connection(agent, self.leader):
            agent.connect()
            return
        for notify in self.on_refusal if self.leader is not None else ():
            notify(agent)
        self.after(RETRY, partial(self._reconnect, agent))

    def _check_time_out(self, agent: UnevenAgent, limit: int) -> None:
        if self.leader is not None:
            super()._check_time_out(agent, limit)
