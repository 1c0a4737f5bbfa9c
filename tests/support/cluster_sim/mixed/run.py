"""Runs one seed: a first deployment, a few releases with other actions in between, and then time to settle."""

import traceback
from collections.abc import Callable
from random import Random

from core.clock import SECOND
from core.errors import FailedPrecondition, InvalidArgument, NotFound, ServiceRefused
from core.settings.releases import State
from manager.state.store import Commit
from pyswarm.client.compose.document import StackError
from tests.support.cluster_sim.mixed import developers, faults, operators
from tests.support.cluster_sim.mixed.addresses import Addresses
from tests.support.cluster_sim.mixed.announcements import Announcements
from tests.support.cluster_sim.mixed.hold_rules import HoldRules
from tests.support.cluster_sim.mixed.memory import Memory
from tests.support.cluster_sim.mixed.polling import fewer_polls
from tests.support.cluster_sim.mixed.project import Project
from tests.support.cluster_sim.mixed.release_rules import ReleaseRules
from tests.support.cluster_sim.mixed.replica_rules import ReplicaRules
from tests.support.cluster_sim.mixed.serving_rules import ServingRules
from tests.support.cluster_sim.mixed.slot_rules import SlotRules
from tests.support.cluster_sim.mixed.specs import WEB
from tests.support.cluster_sim.mixed.stall_rules import StallRules
from tests.support.cluster_sim.mixed.story import Story
from tests.support.cluster_sim.mixed.visitors import Visitors
from tests.support.cluster_sim.mixed.world import MixedWorld
from tests.support.cluster_sim.mixed.writer_rules import WriterRules

_ROUNDS = 3
_STALLS_IN_ROUND = 8
_SPARE_CPUS = (0, 1, 1, 1, 1, 2, 12)
_FAULTS = ((), (), ("change_leader",) * 5, faults.HARMLESS * 4, faults.HARMLESS + faults.HARMFUL * 2)
_LONGEST_RELEASE = 30 * 60
"""Seconds. A release and its revert can each wait for ten minutes without progress."""
_LONGEST_RECOVERY = 10 * 60
_REFUSALS = (FailedPrecondition, InvalidArgument, NotFound, ServiceRefused, StackError)


class MixedSimulation:
    """Each tenth seed has only good releases and many stalls, and each twentieth also has long stalls.

    In another tenth, the nodes have little memory.
    """

    PROJECT, WORLD, FAULTS = Project, MixedWorld, faults.Faults

    def __init__(self, seed: int) -> None:
        self._has_only_stalls = seed % 10 == 9
        self._has_long_stalls = seed % 20 == 19
        self._seed = seed
        self._rng = rng = Random(seed)
        project = self.PROJECT(rng)
        nodes = 4 if "store" in project.services else 3
        spare = max(_SPARE_CPUS) if self._has_only_stalls else rng.choice(_SPARE_CPUS)
        self._world = world = self.WORLD(rng, nodes, project.reserved_cpus + spare)
        self._story = world.story
        self._story.tell(f"{nodes} nodes with {spare} spare CPUs; {'; '.join(project.features)}")
        self._announcements = announcements = Announcements(world)
        self._addresses = Addresses(world)
        self._memory = Memory(world)
        self._developers = developers.Developers(world, project, self._memory)
        self._operators = operators.Operators(world, announcements)
        self._faults = self.FAULTS(world)
        self._serving = ServingRules(world, self._addresses, announcements, self._faults)
        self._releases = ReleaseRules(world, self._addresses, self._faults)
        self._slots = SlotRules(world, self._addresses, self._faults, self._memory)
        self._holds = HoldRules(world, self._faults)
        self._replicas = ReplicaRules(world, announcements, self._faults)
        self._writers = WriterRules(world, announcements, self._faults)
        self._developers.on_cancel.append(self._writers.note_cancel)
        if self._has_only_stalls:
            StallRules(world, announcements, self._faults)
        Visitors(world, self._addresses, self._faults)
        world.view.watch(self._read)

    def run(self) -> Story:
        try:
            with fewer_polls(self._world):
                self._run_steps()
        except Exception as error:  # a general rule of the world is broken, or a controller has crashed
            self._story.tell(traceback.format_exc(-4))
            place = traceback.extract_tb(error.__traceback__)[-1].name
            self._story.fail(f"{type(error).__name__} in {place}", str(error))
        return self._story

    def _run_steps(self) -> None:
        self._deploy_first_version()
        if self._seed % 10 == 4:
            self._memory.make_tight(Random(self._seed))
        actions = self._choose_actions()
        for _ in range(_ROUNDS):
            if self._has_only_stalls:
                self._run_round_of_stalls()
            else:
                self._run_round(actions)
        self._settle()

    def _read(self, commit: Commit) -> None:
        self._releases.note(commit)
        self._serving.read(commit)
        self._replicas.read(commit)
        self._writers.read(commit)
        self._holds.read(commit)
        self._addresses.read(commit)
        self._releases.check(commit)
        self._slots.read(commit)

    def _deploy_first_version(self) -> None:
        self._developers.deploy_unchanged()
        self._wait_for_release()
        assert self._world.newest_release().state == State.SUCCEEDED, "the first deployment has failed"

    def _choose_actions(self) -> list[Callable[[], None]]:
        """Return what may happen during this seed's releases. Many seeds have no faults, and some no operators."""
        actions = [getattr(self._faults, name) for name in self._rng.choice(_FAULTS)]
        return actions + self._actions_of_users()

    def _actions_of_users(self) -> list[Callable[[], None]]:
        actions = []
        if self._rng.random() < 0.5:
            actions += [getattr(self._developers, name) for name in developers.OTHERS]
        if self._rng.random() < 0.75:
            names = operators.OF_NODES + (operators.OF_VOLUMES if self._world.has_volumes() else ())
            actions += [getattr(self._operators, name) for name in names]
        return actions

    def _run_round(self, actions: list[Callable[[], None]]) -> None:
        """Begin a release and act meanwhile. The next round may begin before the release ends."""
        rng = self._rng
        self._begin_release()
        if rng.random() < 0.2:
            self._wait_for_watch()
            return
        for _ in range(rng.randint(1, 5) if actions else 0):
            self._world.run(rng.expovariate(1 / rng.choice([3, 15])))
            self._memory.is_disturbed = True
            self._act(rng.choice(actions))
        self._world.run(rng.uniform(0, 20))
        if rng.random() < 0.5:
            self._restore_nodes()
        if rng.random() < 0.6:
            self._wait_for_release()

    def _begin_release(self) -> None:
        self._act(getattr(self._developers, self._rng.choice(developers.RELEASES)))

    def _run_round_of_stalls(self) -> None:
        rng = self._rng
        names = ["stall", "stall", "stall_for_long" if self._has_long_stalls else "stall", "change_leader"]
        self._wait_for_release()
        self._act(self._developers.deploy)
        for _ in range(_STALLS_IN_ROUND):
            self._world.run(rng.expovariate(1 / rng.choice([2, 20])))
            self._act(getattr(self._faults, rng.choice(names)))

    def _act(self, action: Callable[[], None]) -> None:
        try:
            action()
            self._story.outcomes[action.__name__] += 1
        except _REFUSALS as refusal:
            self._story.tell(f"refused: {refusal}")
            if action == self._developers.deploy:
                self._releases.check_refusal(self._developers.specs(), str(refusal))
        self._world.cluster.settle()

    def _restore_nodes(self) -> None:
        self._operators.restore_nodes()

    def _wait_for_watch(self) -> None:
        """Wait until visitors get other tasks, and a moment longer."""
        before = self._addresses.served[WEB].keys()
        self._wait_while(lambda: self._addresses.served[WEB].keys() == before, 90)
        self._world.run(self._rng.uniform(0, 15))

    def _wait_for_release(self) -> None:
        assert self._wait_while(self._world.has_active_release, _LONGEST_RELEASE), "a release does not end"

    def _wait_while(self, condition: Callable[[], object], seconds: int) -> bool:
        """Return whether the condition has ended in time."""
        for _ in range(seconds // 5):
            if not condition():
                return True
            self._world.run(5)
        return False

    def _settle(self) -> None:
        world = self._world
        world.failures_ended = True
        world.run(max(0, self._faults.over_at - world.now) / SECOND)
        self._operators.restore_nodes()
        self._wait_for_release()
        world.run(30)
        if not self._wait_while(self._serving.shortfall, _LONGEST_RECOVERY):
            name, detail = self._serving.shortfall()
            self._story.fail("a service does not recover", detail, name)
