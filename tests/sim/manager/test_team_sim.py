"""A team's autoscaled services in simulated clusters with failures. `CLUSTER_SEEDS` selects the seeds.

Further rules:
- No task is assigned to the node that the team's constraint excludes.
- The services have no more replicas than the quota, unless one was rolled back automatically.
"""

from collections.abc import Callable
from contextlib import suppress
from random import Random

import pytest

from core.errors import PermissionDenied
from core.model import Quota, Service, Team, TeamSpec
from manager.rules.tasks import replicas_of
from manager.state.store import Commit
from tests.support.cluster_sim.autoscale_run import AutoscaleSimulation, AutoscaleUsers
from tests.support.cluster_sim.run import run_seed, seeds

pytestmark = pytest.mark.nightly
QUOTA = 14


class TeamUsers(AutoscaleUsers):
    def _ask(self, act: Callable[[], object]) -> None:
        with suppress(PermissionDenied):  # users also try specs that break the policy
            super()._ask(act)


class TeamSimulation(AutoscaleSimulation):
    def __init__(self, rng: Random, nodes: int, history: int) -> None:
        super().__init__(rng, nodes, history)
        self._remove_all()
        cluster, self._may_exceed = self.world.cluster, False
        self._excluded = min(node.id for node in cluster.store.nodes())
        constraints = (f"node.id!={self._excluded}",)
        spec = TeamSpec("s", {}, ("s*",), (), (), constraints, ("network:bridge",), Quota(tasks=QUOTA))
        cluster.write(lambda tx: tx.create(Team("team", spec=spec)))
        self.users = TeamUsers(cluster, rng)
        self._unwatch = cluster.follower.watch(self._check_team)

    def _check_team(self, commit: Commit) -> None:
        store = self.world.cluster.store
        services = [event.object for event in commit.events if isinstance(event.object, Service)]
        self._may_exceed |= any(service.changed_by == "the cluster" for service in services)
        assert self._may_exceed or sum(map(replicas_of, store.services())) <= QUOTA, "the quota is exceeded"
        assert not any(store.tasks_of_node(self._excluded)), "a task is outside the constraints"

    def settle(self) -> None:
        """Remove the team, because the last checks create services that break its policy."""
        self._unwatch()
        self.world.cluster.write(lambda tx: tx.delete(Team, "team"))
        super().settle()


def test_team_stays_within_its_quota_and_its_nodes() -> None:
    for seed in seeds("0-3"):
        print(f"to repeat: CLUSTER_SEEDS={seed} pytest {__file__}")
        run_seed(seed, 400, TeamSimulation)


@pytest.mark.parametrize(
    ("name", "message"),
    [("manager.teams.quota.team_of", "quota is exceeded"), ("manager.scheduler.requirements.team_of", "is outside")],
)
def test_broken_rule_is_detected(monkeypatch: pytest.MonkeyPatch, name: str, message: str) -> None:
    monkeypatch.setattr(name, lambda view, name: None)
    with pytest.raises(AssertionError, match=message):
        [run_seed(seed, 400, TeamSimulation) for seed in range(10)]
