"""The simulated cluster, with the records that actions and rules share."""

from dataclasses import replace
from random import Random

from core.model import BackupTarget, BackupTargetSpec, NodeSpec, Release, Resources, SecretSpec, Service, Volume
from core.settings.releases import ACTIVE, DEFAULT_HISTORY, SAFE
from manager.routing.router_commands import update_router
from manager.routing.settings import router_of
from manager.state.store import Transaction
from manager.transactions import secrets_and_configs
from tests.support.cluster_sim.mixed.agent import MixedAgent
from tests.support.cluster_sim.mixed.containers import Containers
from tests.support.cluster_sim.mixed.project import BACKUP_TARGET
from tests.support.cluster_sim.mixed.specs import CPU, STACK
from tests.support.cluster_sim.mixed.story import Story
from tests.support.cluster_sim.world import World


class MixedWorld(World):
    AGENT = MixedAgent

    def __init__(self, rng: Random, nodes: int, cpus: int) -> None:
        """The nodes have `cpus` together."""
        super().__init__(Random(rng.random()), 0, rng.choice([0, 1, 5, 5]), has_volumes=True, agent=self.AGENT)
        self.choices = rng
        """Chooses the actions. Delays have their own generator, so a seed mostly keeps its actions after a fix."""
        self.visitors_fail = False
        self.view = self.cluster.follower
        self.story = Story(lambda: self.now)
        self.containers = Containers(self.story)
        self.cluster.write(_configure)
        for number in range(nodes):
            self.add_node_with(len(range(number, cpus, nodes)))

    def releases(self) -> list[Release]:
        return [release for release in self.view.all(Release) if release.stack == STACK]

    def services(self) -> list[Service]:
        """Return the stack's services that a release has set, by name."""
        own = (service for service in self.view.services() if service.spec.name.startswith(f"{STACK}_"))
        return sorted((service for service in own if service.release), key=lambda service: service.spec.name)

    def newest_release(self) -> Release | None:
        return max(self.releases(), key=lambda release: release.number, default=None)

    def has_active_release(self) -> bool:
        return any(release.state in ACTIVE for release in self.releases())

    def has_volumes(self) -> bool:
        return bool(self.view.all(Volume))

    def usual_spec(self, node_id: str) -> NodeSpec:
        return NodeSpec(labels={"disk": "ssd"})

    def add_node_with(self, cpus: int) -> None:
        self.add_node()
        agent = list(self.agents.values())[-1]
        resources = Resources(cpus * CPU + CPU // 2, 1 << 33)  # no node has 0 CPUs
        agent.description = replace(agent.description, resources=resources)
        agent.connect()
        spec = self.usual_spec(agent.id)
        self.cluster.change_node(agent.id, spec=spec, role=spec.role)


def _configure(tx: Transaction) -> None:
    spec = replace(tx.cluster.spec, release_policy=SAFE, release_history=DEFAULT_HISTORY)
    tx.change(tx.cluster, spec=spec)
    secrets_and_configs.create(tx, "keys", SecretSpec("keys", data=b"RESTIC_PASSWORD=secret"))
    tx.create(BackupTarget(BACKUP_TARGET, spec=BackupTargetSpec(BACKUP_TARGET, url="/backups", secret="keys")))
    router = router_of(tx)
    update_router(tx, router.meta.version, replace(router.spec, image="router:1"), False, "user")
