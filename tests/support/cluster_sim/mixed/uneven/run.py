"""Runs one seed with nodes that differ."""

from collections.abc import Callable, Iterator

from core.clock import SECOND
from core.model import Task
from tests.support.cluster_sim.mixed.run import MixedSimulation
from tests.support.cluster_sim.mixed.specs import WEB
from tests.support.cluster_sim.mixed.story import Story
from tests.support.cluster_sim.mixed.uneven import faults
from tests.support.cluster_sim.mixed.uneven.chores import Chores
from tests.support.cluster_sim.mixed.uneven.isolation_rules import IsolationRules
from tests.support.cluster_sim.mixed.uneven.project import UnevenProject
from tests.support.cluster_sim.mixed.uneven.recovery_rules import RecoveryRules
from tests.support.cluster_sim.mixed.uneven.schedule_rules import ScheduleRules
from tests.support.cluster_sim.mixed.uneven.world import UnevenWorld

_ALL = faults.OF_CLOCKS + faults.OF_NETWORKS + faults.OF_MANAGERS
_FAULTS = (faults.OF_CLOCKS, faults.OF_CLOCKS, faults.OF_NETWORKS, faults.OF_MANAGERS, _ALL, _ALL)
_ROUNDS = 2
_LONGEST_RECOVERY = 10 * 60
"""Seconds."""


def has_uneven_nodes(seed: int) -> bool:
    return seed % 10 in (1, 3, 5, 7)


def simulation_of(seed: int) -> MixedSimulation:
    return UnevenSimulation(seed) if has_uneven_nodes(seed) else MixedSimulation(seed)


class UnevenSimulation(MixedSimulation):
    """In half of the seeds, the faults meet releases. In the others, no user changes the stack or a node."""

    PROJECT, WORLD, FAULTS = UnevenProject, UnevenWorld, faults.UnevenFaults

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._addresses.on_change.append(self._note_port_tasks)
        self._chores = Chores(self._world)
        self._isolation = IsolationRules(self._world, self._announcements, self._faults)
        self._recovery = RecoveryRules(self._world, self._chores, self._faults)
        self._schedules = ScheduleRules(self._world, self._chores, self._faults)

    def run(self) -> Story:
        try:
            return super().run()
        finally:
            self._world.certificates.close()

    def _note_port_tasks(self, name: str, before: list[Task], after: list[Task]) -> None:
        if name == WEB:
            self._world.port_tasks = [task.id for task in after]

    def _run_steps(self) -> None:
        self._deploy_first_version()
        self._chores.create()
        actions = [getattr(self._faults, name) for name in self._rng.choice(_FAULTS)]
        actions.append(self._chores.renew_logins)
        if self._rng.random() < 0.5:
            self._run_faults_alone(actions)
        else:
            actions = [*actions * 2, self._chores.deploy_preview, *self._actions_of_users()]
            for _ in range(_ROUNDS):
                self._run_round(actions)
        self._settle()

    def _run_faults_alone(self, actions: list[Callable[[], None]]) -> None:
        rng = self._rng
        if self._world.has_volumes() and rng.random() < 0.5:
            self._act(self._operators.move_volume)  # its old node keeps the data
        self._world.run(30)
        self._isolation.protect_running_tasks()
        for _ in range(rng.randint(2, 6)):
            self._act(rng.choice(actions))
            self._world.run(rng.expovariate(1 / rng.choice([5, 60])))

    def _actions_of_users(self) -> list[Callable[[], None]]:
        return [action for action in super()._actions_of_users() if action != self._operators.change_role]

    def _act(self, action: Callable[[], None]) -> None:
        """Users' commands need a leader."""
        if self._world.leader is not None or action.__self__ is self._faults:
            super()._act(action)

    def _restore_nodes(self) -> None:
        self._act(self._operators.restore_nodes)

    def _settle(self) -> None:
        world = self._world
        world.failures_ended = True
        while world.now < self._faults.over_at:  # a fault can begin or prolong another one
            world.run((self._faults.over_at - world.now) / SECOND + 1)
        if self._await_recovery(self._recovery.problems_of_nodes):
            super()._settle()
            self._await_recovery(self._recovery.problems_of_chores)
            self._await_recovery(self._schedules.problems)

    def _await_recovery(self, problems: Callable[[], Iterator[tuple[str, str]]]) -> bool:
        """Return whether the problems have ended in time."""
        has_recovered = self._wait_while(lambda: any(problems()), _LONGEST_RECOVERY)
        for rule, detail in () if has_recovered else problems():
            self._story.fail(rule, detail)
        return has_recovered
