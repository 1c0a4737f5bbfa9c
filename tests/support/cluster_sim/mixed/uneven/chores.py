"""Services beside the stack that depend on time or on a registry's login, and the users who look after them."""

from dataclasses import replace
from datetime import UTC, datetime
from typing import NamedTuple

from core.clock import SECOND
from core.model import Mount, MountType, ServiceMode, ServiceSpec, TaskState, VolumeOptions
from core.settings import volumes
from core.settings.cron import CRON
from core.settings.labels import STACK
from tests.support.cluster_sim.mixed.project import BACKUP_TARGET
from tests.support.cluster_sim.mixed.specs import DAY, HOUR, MINUTE, Image, place_of
from tests.support.cluster_sim.mixed.uneven.world import UnevenWorld
from tests.support.memory.releases import request_for, submit
from tests.support.memory.small_cluster import spec

FREQUENT, DAILY, NOTES, PREVIEW = "frequent", "daily", "notes", "preview_app"
PERIOD = 2 * MINUTE
"""The time between the runs of FREQUENT, and between the backups of NOTES."""
KEPT_BACKUPS = 2
_PAUSED, _COMPLETED = "paused", "completed"


class Preview(NamedTuple):
    deployed_at: int
    ttl: int


class Chores:
    """Each of the services exists in about half of the seeds."""

    def __init__(self, world: UnevenWorld) -> None:
        self.created_at = 0
        self.daily_at = 0
        """The only time of DAILY in a run."""
        self.preview: Preview | None = None
        self._world = world
        self._cluster = world.cluster
        self._rng = world.choices
        self._logins = 0

    def create(self) -> None:
        self.created_at = self._world.now
        for add in (self._add_frequent, self._add_daily, self._add_notes, self.deploy_preview, self._add_private):
            if self._rng.random() < 0.5:
                add()

    def deploy_preview(self) -> None:
        """Deploy the preview, which begins its ttl again."""
        ttl = self._rng.choice([3 * MINUTE, HOUR, DAY])
        self._world.story.tell(f"user: deploy a preview with a ttl of {ttl // SECOND} s")
        service = replace(spec(name=PREVIEW), labels={STACK: "preview"})
        submit(self._cluster, replace(request_for(service, ttl=ttl), stack="preview"))
        self.preview = Preview(self._world.now, ttl)

    def renew_logins(self) -> None:
        """Like `service update --with-registry-auth` for each service. It must change nothing else."""
        self._logins += 1
        self._world.story.tell("user: renew the registry's login")
        names = [service.spec.name for service in self._world.services()]
        for service in filter(None, map(self._cluster.named, (*names, _PAUSED, _COMPLETED, FREQUENT))):
            rejected = self._slots_of_rejected_tasks(service.id)
            before = self._facts_of(service.id, rejected)
            service = self._cluster.service(service.id)
            self._cluster.update(service.id, _with_container(service.spec, registry_auth=f"login-{self._logins}"))
            after = self._facts_of(service.id, rejected)
            for fact in (fact for fact in before if before[fact] != after[fact]):
                self._world.story.fail(f"a new login changes {fact}", service.spec.name, service.spec.name)

    def _slots_of_rejected_tasks(self, service_id: str) -> set[tuple[str, int | str]]:
        """Return the slots that try once more with a new login, as the manual says."""
        self._cluster.settle()
        last_tasks = {place_of(task): task for task in self._cluster.tasks(service_id)}
        return {place for place, task in last_tasks.items() if task.status.state is TaskState.REJECTED}

    def _facts_of(self, service_id: str, ignored_slots: set[tuple[str, int | str]]) -> dict[str, object]:
        tasks = (task for task in self._cluster.tasks(service_id) if place_of(task) not in ignored_slots)
        service = self._cluster.service(service_id)
        previous = service.previous_spec
        return {
            "a service's tasks": {task.id: task.desired_state for task in tasks},
            "the state of an update": service.update_status and service.update_status.state,
            "the target of a rollback": previous and _with_container(previous, registry_auth=""),
        }

    def _add_frequent(self) -> None:
        self._add_job(FREQUENT, {CRON: f"*/{PERIOD // MINUTE} * * * *"})

    def _add_daily(self) -> None:
        self.daily_at = (self._world.now // MINUTE + self._rng.randint(2, 6)) * MINUTE
        time = datetime.fromtimestamp(self.daily_at // SECOND, UTC)
        self._add_job(DAILY, {CRON: f"{time.minute} {time.hour} * * *"})

    def _add_job(self, name: str, labels: dict[str, str]) -> None:
        self._cluster.create(replace(spec(None, name=name, mode=ServiceMode.REPLICATED_JOB), labels=labels))

    def _add_notes(self) -> None:
        labels = {
            volumes.PLACEMENT: "pin",
            volumes.BACKUP: f"{BACKUP_TARGET} every={PERIOD // MINUTE}m keep={KEPT_BACKUPS}",
        }
        mount = Mount(MountType.VOLUME, NOTES, "/data", volume=VolumeOptions(labels=labels))
        self._cluster.create(_with_container(spec(name=NOTES), mounts=(mount,)))

    def _add_private(self) -> None:
        """Add a job that has completed, and a service whose update has paused."""
        self._add_job(_COMPLETED, {})
        service = self._cluster.create(spec(2, name=_PAUSED))
        self._world.run(10)
        self._cluster.update(service.id, _with_container(service.spec, image=f"{Image.MISSING}:2"))
        self._world.run(10)


def _with_container(old: ServiceSpec, **fields: object) -> ServiceSpec:
    return replace(old, task=replace(old.task, container=replace(old.task.container, **fields)))
