"""A server with one replica never runs twice, unless its file allows that, or its node has had a fault."""

from core.model import Service, Task
from manager.state.store import Commit
from tests.support.cluster_sim.mixed.announcements import Announcements
from tests.support.cluster_sim.mixed.faults import Faults
from tests.support.cluster_sim.mixed.specs import API, WEB, label_of, must_run_once, place_of
from tests.support.cluster_sim.mixed.world import MixedWorld


class ReplicaRules:
    def __init__(self, world: MixedWorld, announcements: Announcements, faults: Faults) -> None:
        self._world = world
        self._announcements = announcements
        self._faults = faults
        self._single_since: dict[str, int] = {}
        """When each service was last scaled to one replica."""
        world.containers.on_start.append(self._check_start)

    def read(self, commit: Commit) -> None:
        for _, item, old in commit.events:
            if isinstance(old, Service) and must_run_once(item.spec) and not must_run_once(old.spec):
                self._single_since[item.id] = self._world.now

    def _check_start(self, task: Task) -> None:
        name = task.service_name
        service = self._world.view.service(task.service_id)
        if name not in (WEB, API) or service is None or not must_run_once(service.spec):
            return
        if self._began_with_several(task):
            return
        self._world.story.outcomes["start of an only replica"] += 1
        for other in self._world.containers.of_service(name):
            if place_of(other) == place_of(task) and not self._is_excused(task, other):
                detail = f"{label_of(task)} beside {label_of(other)}"
                self._world.story.fail("one replica runs twice", detail, name)

    def _began_with_several(self, task: Task) -> bool:
        """Return whether the task or the running release is from a time when the service had more replicas."""
        began_at = task.meta.created_at
        if self._world.has_active_release():
            began_at = min(began_at, self._world.newest_release().meta.created_at)
        return began_at <= self._single_since.get(task.service_id, -1)

    def _is_excused(self, task: Task, other: Task) -> bool:
        """The older task may start second: its node has been silent, so it has got a replacement meanwhile."""
        old = task if task.meta.created_at < other.meta.created_at and self._faults.have_troubled(task) else other
        return self._faults.have_troubled(old) or self._announcements.has_second_copy(old)
