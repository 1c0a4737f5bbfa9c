"""A stall under 20 s stops no task that ran before it. For runs in which users only deploy good versions."""

from core.model import Release, Service, Task, TaskState
from core.settings import autoscale
from core.settings.releases import Cause
from manager.state.store import Commit, EventKind
from tests.support.cluster_sim.log_rules import is_live
from tests.support.cluster_sim.mixed.announcements import Announcements
from tests.support.cluster_sim.mixed.faults import Faults
from tests.support.cluster_sim.mixed.specs import is_in_stack
from tests.support.cluster_sim.mixed.world import MixedWorld


class StallRules:
    def __init__(self, world: MixedWorld, announcements: Announcements, faults: Faults) -> None:
        self._view = world.view
        self._story = world.story
        self._announcements = announcements
        self._faults = faults
        self._view.watch(self._read)

    def _read(self, commit: Commit) -> None:
        for kind, item, old in commit.events:
            if isinstance(item, Task) and kind is EventKind.UPDATE:
                self._story.outcomes["stayed"] += old.is_leaving and not item.is_leaving
                if is_live(old) and not is_live(item) and item.status.state is TaskState.RUNNING:
                    self._check_stop(item)
            elif isinstance(item, Release) and item.cause is not None:
                self._story.outcomes["lost migration"] += item.cause.code == Cause.ONE_SHOT_FAILED

    def _check_stop(self, task: Task) -> None:
        if self._has_other_reason(task, self._view.service(task.service_id)):
            return
        if self._faults.had_long_stall(task):
            self._story.outcomes["replaced"] += 1
        elif not self._is_surplus(task):
            self._story.fail("a task stops although its node has had no long stall", task.name, task.service_name)

    def _has_other_reason(self, task: Task, service: Service) -> bool:
        if not is_in_stack(task):
            return self._faults.did_harm_since(0)  # the number of routers follows the number of nodes
        if task.main is not None:
            return not is_live(self._view.task(task.main.id))
        if task.desired_state is TaskState.REMOVE and autoscale.LABEL in service.spec.labels:
            return True
        return self._is_outdated(task) or bool(self._announcements.volume_operation_of(task))

    def _is_outdated(self, task: Task) -> bool:
        """Return whether a release replaces the task or its sidecar."""
        sidecars = [
            other for other in self._view.tasks_of_node(task.node_id) if other.main and other.main.id == task.id
        ]
        group = (task, *sidecars)
        return any(item.spec.container != self._view.service(item.service_id).spec.task.container for item in group)

    def _is_surplus(self, task: Task) -> bool:
        others = self._view.tasks_of_slot(task.service_id, task.slot) if task.slot else ()
        return any(is_live(other) and other.id < task.id for other in others)
