"""Simulations in which the leader also computes `status`, sends messages and backs the cluster up."""

from dataclasses import replace
from random import Random

from core.clock import SECOND
from core.model import Availability
from manager.finding import SubjectKind
from tests.support.cluster_sim.backup_rules import BackupRules
from tests.support.cluster_sim.message_rules import MessageRules
from tests.support.cluster_sim.run import FAILURE_SECONDS, Simulation
from tests.support.cluster_sim.status_rules import HOUR, StatusRules
from tests.support.cluster_sim.volume_run import VolumeSimulation

_CHECK_SECONDS = (2, 2, 5, 10, 10, 10, 10, 50)
"""The pauses between the checks. A busy leader checks rarely, and users run `status` at any time."""
_QUIET_CHECK_SECONDS = 60
_BACKUPS = 2
_OWN_ACTS = ("deploy_on_one_node", "cut_first_node", "cut_first_node")


class UnattendedSimulation(Simulation):
    CHANCES = (*Simulation.CHANCES, *_OWN_ACTS)

    def __init__(self, rng: Random, nodes: int, history: int) -> None:
        super().__init__(rng, nodes, history)
        world, outcomes = self.world, self.world.volume_rules.outcomes
        self._rng = rng
        self._status = StatusRules(world, outcomes)
        self._messages = MessageRules(world, rng, outcomes)
        backups = BackupRules(world, outcomes)
        for _ in range(_BACKUPS):
            world.after(rng.randrange(FAILURE_SECONDS * SECOND), lambda: backups.back_up(rng.randrange(5 * SECOND)))
        self._check()

    def act(self, name: str) -> None:
        if name not in _OWN_ACTS:
            super().act(name)
            return
        getattr(self, name)()
        self.run(0)

    def deploy_on_one_node(self) -> None:
        """Deploy a service while all nodes but one are paused, so that it may need a rebalance."""
        cluster = self.world.cluster
        others = [node for node in cluster.store.nodes() if node.spec.availability is Availability.ACTIVE][1:]
        for node in others:
            cluster.change_node(node.id, spec=replace(node.spec, availability=Availability.PAUSE))
        self.act("deploy")
        for node in others:
            cluster.change_node(node.id, spec=node.spec)

    def cut_first_node(self) -> None:
        """Always cut the same node off, so that it is often silent."""
        first = min(node.id for node in self.world.cluster.store.nodes())
        self.failures.cut(self.world.agents[first])

    def _check(self) -> None:
        self._messages.check(self._status.checked_findings())
        pause = _QUIET_CHECK_SECONDS
        if not self.world.failures_ended:
            self._status.check_risks()
            pause = self._rng.choice(_CHECK_SECONDS)
        self.world.after(pause * SECOND, self._check)

    def settle(self) -> None:
        """Also check that problems end by themselves, except those of volumes, about whose data users decide.

        A finding and its all-clear may each take an hour.
        """
        super().settle()
        self.run(2 * HOUR / SECOND)
        problems = [item for item in self._status.checked_findings() if item.is_problem]
        others = [item for item in problems if item.subject.kind is not SubjectKind.VOLUME]
        assert not others, f"status still shows problems: {others}"
        self._messages.check_only_open(problems)


class UnattendedVolumeSimulation(UnattendedSimulation, VolumeSimulation):
    CHANCES = (*VolumeSimulation.CHANCES, *_OWN_ACTS)
