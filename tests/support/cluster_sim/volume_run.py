"""The simulation of a cluster whose services have volumes."""

from random import Random

from core.clock import SECOND
from core.model import Volume
from manager.state.store import Commit
from tests.support.cluster_sim.failures import Failures, end_failures
from tests.support.cluster_sim.order_rules import OrderRules
from tests.support.cluster_sim.run import Simulation
from tests.support.cluster_sim.volume_users import VolumeUsers

INTERRUPTION_RATE = 0.15
"""The share of the steps of moves and restores that begin with a failure."""
INTERRUPTIONS = ("cut", "power_off", "change_leader")
_FREQUENT = ("deploy", "deploy", "deploy", "change_tasks", "move", "move", "activate", "activate", "schedule_copies")


class VolumeSimulation(Simulation):
    CHANCES = (*VolumeUsers.ACTS, *Failures.ACTS, *_FREQUENT)
    HAS_VOLUMES = True

    def __init__(self, rng: Random, nodes: int, history: int) -> None:
        super().__init__(rng, nodes, history)
        self.users = VolumeUsers(self.world)
        OrderRules(self.world.cluster.follower)
        self.world.cluster.follower.watch(self._interrupt_transfers)
        for _ in range(3):
            self.act("deploy")

    def _interrupt_transfers(self, commit: Commit) -> None:
        for event in commit.events:
            volume, old = event.object, event.old
            if not isinstance(volume, Volume) or not isinstance(old, Volume) or volume.transfer in (None, old.transfer):
                continue
            if self.world.rng.random() < INTERRUPTION_RATE:
                self._interrupt(
                    volume.transfer.step.name, self.world.rng.choice([old.node_id, volume.transfer.to_node])
                )

    def _interrupt(self, step: str, node_id: str) -> None:
        world, failure = self.world, self.world.rng.choice(INTERRUPTIONS)

        def fail() -> None:
            if not world.failures_ended and world.cluster.store.node(node_id) is not None:
                world.volume_rules.outcomes[f"{failure} at {step}"] += 1
                getattr(self.failures, failure)(*([] if failure == "change_leader" else [world.agents[node_id]]))

        world.after(world.rng.choice([0, world.rng.randrange(2 * SECOND)]), fail)

    def settle(self) -> None:
        """Also let users do what waiting tasks suggest, and check that no row is lost when the services are gone."""
        end_failures(self.world)
        for _ in range(5):
            self._make_satisfiable()
            self.run(20)
            self.users.follow_advice()
        self.world.volume_rules.check_jobs_end()
        self.users.end_copies()
        super().settle()
