"""Random actions of the users who deploy the stack."""

from collections.abc import Callable
from dataclasses import replace

from core.model import ServiceSpec
from core.settings.releases import State
from manager.releases.steps import cancel_release
from tests.support.cluster_sim.mixed.memory import Memory
from tests.support.cluster_sim.mixed.mistakes import with_mistake
from tests.support.cluster_sim.mixed.project import Project, Table
from tests.support.cluster_sim.mixed.specs import API, STACK, WEB, WORKER
from tests.support.cluster_sim.mixed.world import MixedWorld
from tests.support.memory.releases import request_for, submit

RELEASES = (*("deploy",) * 5, *("deploy_mistake",) * 5, "roll_back", "restart")
OTHERS = ("cancel", "scale")


class Developers:
    def __init__(self, world: MixedWorld, project: Project, memory: Memory) -> None:
        self.on_cancel: list[Callable[[], None]] = []
        self._memory = memory
        self._world = world
        self._cluster = world.cluster
        self._rng = world.choices
        self._story = world.story
        self._project = project

    def deploy_unchanged(self) -> None:
        self._send(self._project.services, list(self._project.services))

    def deploy(self) -> None:
        changed = self._project.change()
        self._send(self._project.services, changed)

    def deploy_mistake(self) -> None:
        self.deploy_with(self._add_mistake)

    def deploy_with(self, edit: Callable[[dict[str, Table]], str]) -> None:
        """Deploy a new version with changes that later ones lack. `edit` makes them, and returns a description."""
        changed = self._project.change()
        services = dict(self._project.services)
        self._send(services, changed, f"; {edit(services)}")

    def _add_mistake(self, services: dict[str, Table]) -> str:
        key = self._rng.choice([key for key in (*services, "web", "db") if key in services])
        mistake, services[key] = with_mistake(self._rng, key, services[key])
        self._story.outcomes[mistake] += 1
        return f"{key} has {mistake}"

    def roll_back(self) -> None:
        newest = self._world.newest_release().number
        number = self._rng.randrange(newest) if self._has_second_version() else 1
        self._story.tell(f"user: stack rollback {number or ''}")
        submit(self._cluster, request_for(is_rollback=True, rollback_to=number), self._memory.measure())

    def restart(self) -> None:
        names = self._rng.choice([(), (self._pick_server(),)])
        self._story.tell(f"user: restart {' '.join(names)}")
        submit(self._cluster, request_for(is_restart=True, restarted=names), self._memory.measure())

    def cancel(self) -> None:
        self._story.tell("user: stack cancel")
        self._cluster.write(lambda tx: cancel_release(tx, STACK, "ann"))
        for notify in self.on_cancel:
            notify()

    def scale(self) -> None:
        service = self._cluster.named(self._pick_server())
        replicas = self._rng.randint(1, 3)
        self._story.tell(f"user: scale {service.spec.name}={replicas}")
        self._cluster.update(service.id, replace(service.spec, replicas=replicas))

    def specs(self) -> list[ServiceSpec]:
        """Return the specs of the newest good version."""
        return [service.spec for service in self._project.request(self._project.services).services]

    def _has_second_version(self) -> bool:
        """Until then, a rollback without a number may undo the first deployment, and so remove the stack."""
        releases = (item for item in self._world.releases() if not item.options.is_restart)
        return sum(release.state == State.SUCCEEDED for release in releases) > 1

    def _pick_server(self) -> str:
        return self._rng.choice([name for name in (WEB, API, WORKER) if self._cluster.named(name)])

    def _send(self, services: dict[str, Table], changed: list[str], remark: str = "") -> None:
        self._story.tell(f"user: deploy version {self._project.version} of {', '.join(changed) or 'nothing'}{remark}")
        submit(self._cluster, self._project.request(services), self._memory.measure())
