"""The outages that commands have announced. Only this module asks the product."""

from collections.abc import Iterator

from core.model import Node, Release, ReleasedService, Task, Volume
from core.settings.hazards import HazardCode
from core.settings.releases import Method
from core.settings.volumes import BACKUP_MODE
from manager.hazards.judge import hazards_of
from manager.hazards.proposal import Proposal
from tests.support.cluster_sim.mixed.room import suits
from tests.support.cluster_sim.mixed.specs import is_current, must_run_once
from tests.support.cluster_sim.mixed.world import MixedWorld


class Announcements:
    def __init__(self, world: MixedWorld) -> None:
        self._world = world
        self._view = world.view
        self._warnings: dict[str, list[tuple[HazardCode, str]]] = {}
        """The warnings about the changes of each node, until these are undone."""
        self._rebalances: dict[str, bool] = {}
        """Whether the last rebalance of each service has announced an outage."""

    def warnings_about(self, node: Node) -> list[tuple[HazardCode, str]]:
        """Return what `node update` prints before it gives the node its new spec."""
        return [(hazard.code, hazard.message) for hazard in hazards_of(self._view, Proposal(updated_node=node))]

    def record(self, node_id: str, warnings: list[tuple[HazardCode, str]]) -> None:
        self._warnings.setdefault(node_id, []).extend(warnings)

    def record_rebalance(self, name: str, starts_first: bool) -> None:
        hazards = hazards_of(self._view, Proposal(rebalanced=[name], starts_first=starts_first))
        self._rebalances[name] = any(hazard.code is HazardCode.RESTARTED for hazard in hazards)

    def withdraw(self, node_id: str) -> None:
        self._warnings.pop(node_id, None)

    def has_final_stop(self, task: Task) -> bool:
        """Return whether a command has said that the task stops without a successor."""
        if suits(self._view.node(task.node_id), task.spec):
            return False
        # The warning about a second drain also covers the tasks that are still leaving the first node.
        return any(self._warns(task, HazardCode.STOPPED, node_id) for node_id in self._warnings)

    def has_second_copy(self, task: Task) -> bool:
        return self._warns(task, HazardCode.SECOND_WRITER, task.node_id)

    def restart_of(self, task: Task) -> str:
        """Return the operation that has announced an outage until the task's successor runs; empty for none."""
        if operation := self.volume_operation_of(task):
            return operation
        if self._is_in_announced_update(task):
            return "a release"
        rebalance = self._view.service(task.service_id).rebalance
        if rebalance is not None and not rebalance.completed_at and self._rebalances[task.service_name]:
            return "a rebalance"
        texts = (text for _, text in self._warnings.get(task.node_id, ()) if task.service_name in text)
        return "a node's change" if any("down for a moment" in text for text in texts) else ""

    def volume_operation_of(self, task: Task) -> str:
        """Return the running operation that needs the task's volume at rest. The user has asked for that."""
        for claim in task.volumes:
            volume = self._view.get(Volume, claim.volume_id)
            if volume.transfer is not None and volume.transfer.is_active:
                return "a volume's move"
            if volume.backup.run_id and volume.labels.get(BACKUP_MODE) == "stop":
                return "a backup"
        return ""

    def plans_to_stop_first(self, task: Task) -> bool:
        """Return whether the plan of the task's update names this method, as it does for lack of room."""
        return any(member.plan.method == Method.STOP_FIRST for member in self._planned_updates(task))

    def _is_in_announced_update(self, task: Task) -> bool:
        """A service that has got one replica since the plan, by scaling or a revert, stops first too."""
        service = self._view.service(task.service_id)
        spec = service.spec
        undoes_scaling = service.release.is_revert and service.previous_spec and service.previous_spec.replicas != 1
        for member in self._planned_updates(task):
            stops_first = must_run_once(spec) or member.plan.method == Method.STOP_FIRST
            has_become_single = spec.replicas == 1 and (member.replicas != 1 or undoes_scaling)
            if member.plan.has_outage or (stops_first and has_become_single):
                return True
        return False

    def _planned_updates(self, task: Task) -> Iterator[ReleasedService]:
        """Yield the task's service in each release that replaces the task or its sidecar.

        This includes a revert, which may be that of a release that has superseded the one with the plan.
        """
        for member in (task, *self._view.find(Task, "main", task.id)):
            service = self._view.service(member.service_id)
            last = self._view.get(Release, service.release.id)
            first = last.previous + 1 if service.release.is_revert else last.number
            releases = [item for item in self._world.releases() if first <= item.number <= last.number]
            if not is_current(member, service):
                planned = (item for release in releases for item in release.services if item.plan is not None)
                yield from (item for item in planned if item.name == task.service_name)

    def _warns(self, task: Task, code: HazardCode, node_id: str) -> bool:
        return any(found is code and task.service_name in text for found, text in self._warnings.get(node_id, ()))
