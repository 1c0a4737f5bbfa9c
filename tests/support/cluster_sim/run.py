"""Runs random actions and failures for two minutes. Then the cluster must settle."""

import os
from collections import Counter
from dataclasses import dataclass, field
from random import Random

from core.clock import SECOND
from tests.support.cluster_sim.agent import SimAgent
from tests.support.cluster_sim.failures import Failures, end_failures
from tests.support.cluster_sim.log_rules import LogRules
from tests.support.cluster_sim.start_rules import StartRules
from tests.support.cluster_sim.state_rules import StateRules
from tests.support.cluster_sim.users import Users
from tests.support.cluster_sim.world import World

FAILURE_SECONDS = 120
SETTLE_SECONDS = 400
PAUSE = 1.5
"""Average seconds between two actions."""


ACTS = (*Users.ACTS, *Failures.ACTS)
DEFAULT_SEEDS = "0-51"


@dataclass
class Run:
    acts: Counter[str] = field(default_factory=Counter)
    outcomes: Counter[str] = field(default_factory=Counter)
    """What has happened to volumes and images."""
    entries: int = 0


class Simulation:
    """Raises AssertionError if a rule is broken after an action."""

    CHANCES = (*ACTS, "deploy", "rebalance")
    """`deploy` and `rebalance` are chosen twice as often as the other actions. Most actions need a service, and a
    rebalance often moves nothing."""
    HAS_VOLUMES = False
    AGENT = SimAgent

    def __init__(self, rng: Random, nodes: int, history: int) -> None:
        self.world = World(rng, nodes, history, self.HAS_VOLUMES, self.AGENT)
        self.log, self.state = LogRules(self.world.cluster), StateRules(self.world)
        self._starts = StartRules(self.world.cluster.follower)
        self.users, self.failures = Users(self.world.cluster, rng), Failures(self.world)

    def act(self, name: str) -> None:
        getattr(self.failures if name in Failures.ACTS else self.users, name)()
        self.world.cluster.settle()
        self.state.check()

    def run(self, seconds: float) -> None:
        self.world.run(seconds)
        self.state.check()

    def settle(self) -> None:
        """End all failures and check that the cluster settles. Then remove all services and check that nothing is left.

        Before the first check, services get a new spec if the cluster may be unable to run their present spec.
        """
        end_failures(self.world)
        self.run(20)  # in this time, updates can still pause because of earlier failures
        store = self.world.cluster.store
        self._make_satisfiable()
        for _ in range(SETTLE_SECONDS // 20):
            self.run(20)
        self.state.check_settled()
        self._remove_all()
        self.users.publish_all_ports()
        self.users.fill_small_networks()
        self.run(20)
        self.state.check_settled()
        self._remove_all()
        assert not list(store.tasks()), "task objects are left over"
        assert not [network.id for network in store.networks() if network.removed], "a removed network is left over"
        data = (*store.secrets(), *store.configs())
        assert not [item.id for item in data if item.superseded_by], "an old version of a secret or config is left over"
        self.state.check_settled()

    def _make_satisfiable(self) -> None:
        for service in sorted(self.world.cluster.store.services(), key=lambda service: service.id):
            if self.state.may_stay_incomplete(service):
                self.users.make_satisfiable(service)

    def _remove_all(self) -> None:
        for service in list(self.world.cluster.store.services()):
            self.world.cluster.remove_service(service.id)
        self.run(60)


def run_seed(seed: int, seconds: int = FAILURE_SECONDS, kind: type[Simulation] = Simulation) -> Run:
    """Run random actions for `seconds`, then let the cluster settle. A longer run begins with the same actions."""
    rng = Random(seed)
    simulation, run = kind(rng, nodes=rng.randrange(3, 6), history=rng.choice([0, 1, 2, 5])), Run()
    end = simulation.world.now + seconds * SECOND
    while simulation.world.now < end:
        act = rng.choice(kind.CHANCES)
        simulation.act(act)
        run.acts[act] += 1
        simulation.run(rng.expovariate(1 / PAUSE))
    simulation.settle()
    run.entries, run.outcomes = simulation.log.entries, simulation.world.volume_rules.outcomes
    return run


def seeds(default: str = DEFAULT_SEEDS) -> list[int]:
    """Return the seeds in CLUSTER_SEEDS, or else in `default`, such as "0-9,17"."""
    found: list[int] = []
    for part in os.environ.get("CLUSTER_SEEDS", default).split(","):
        first, _, last = part.partition("-")
        found += range(int(first), int(last or first) + 1)
    return found
