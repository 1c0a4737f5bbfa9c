"""Finds the tasks that a release starts and stops for a service and its sidecars."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from itertools import count, islice
from typing import NamedTuple

from core.model import MainTask, Node, Release, Service, ServiceMode, ServiceSpec, Task, TaskState
from core.model.releases import ReleaseMark
from core.settings.service import settings_of, with_kept_replicas
from manager.orchestrator.replicated import removal_order
from manager.releases.restarts import force_update_of
from manager.rules.bindings import bindings_of
from manager.rules.constraints import matches
from manager.rules.members import taken_nodes
from manager.rules.nodes import is_usable
from manager.rules.platforms import suits_image
from manager.rules.release_contents import index_of, sidecars_in
from manager.rules.releases import unpacked
from manager.rules.sidecars import shares_of, tasks_beside
from manager.rules.tasks import (
    example_task,
    has_old_sidecar,
    has_old_spec,
    in_order,
    is_live,
    replaces_tasks,
    replicas_of,
)
from manager.scheduler.dry_run import Demand
from manager.scheduler.memory import UNMEASURED, MemoryUse
from manager.scheduler.requirements import Requirements, current_requirements
from manager.scheduler.sidecars import joint_requirements
from manager.state.store import Slot, View, slot_of
from manager.transactions.trials import ends_trial, old_spec, serving_spec


class Step(NamedTuple):
    """The start of one task."""

    new: Demand
    old: Task | None
    """The task that it replaces."""


class GroupChange:
    """The change of a main service and its sidecars, which are replaced together.

    The services get the release's specs, unless `specs` has others, such as those of its revert.
    """

    def __init__(
        self,
        view: View,
        release: Release,
        name: str,
        memory: MemoryUse = UNMEASURED,
        specs: Mapping[str, ServiceSpec] | None = None,
    ) -> None:
        self._held = memory.held
        self.view = view
        self.release = release
        self.name = name
        wanted = specs or unpacked(release.specs).wanted
        sidecars = [each for each in sidecars_in(release, name) if each in wanted]
        self.services = [_as_released(view, release, wanted[each]) for each in (name, *sidecars)]
        """The services as they will be stored, the main one first."""
        self.service = self.services[0]
        self.before = view.service_by_name(name)
        members = index_of(release)
        self.members = [members.by_name[each] for each in (*sidecars, name) if each in members.changed_names]
        self.runs_once = self.service.spec.mode.is_job or any(item.is_one_shot for item in self.members)

    @cached_property
    def continues_trial(self) -> bool:
        """Whether a superseded release has begun the switch or canary update to the same spec."""
        before = self.before
        return before is not None and before.trial is not None and not ends_trial(before, self.service.spec)

    @cached_property
    def old_spec(self) -> ServiceSpec:
        """The spec of the tasks that serve until the new ones do."""
        if self.before is None:
            return self.service.spec
        if self.continues_trial:
            return old_spec(self.before)
        return serving_spec(self.before, self.service.spec, self.release.is_rollback)

    @cached_property
    def old_tasks(self) -> dict[Slot, Task]:
        """The task of each slot from which the update begins."""
        before = self.before
        are_on_trial = before is not None and before.trial is not None and self.old_spec is before.spec
        tasks = in_order(task for task in self._live_tasks if task.is_on_trial == are_on_trial and not task.is_standby)
        return {slot_of(task): task for task in reversed(tasks)}

    @cached_property
    def leftovers(self) -> list[Task]:
        """The other tasks of an unfinished update, whose room the release gets."""
        return [task for task in self._live_tasks if self.old_tasks.get(slot_of(task)) is not task]

    @cached_property
    def proved(self) -> list[Task]:
        """The tasks in `leftovers` that run the last successful version. A revert can use them."""
        earlier = unpacked(self.release.specs).earlier.get(self.name) if self.leftovers else None
        if earlier is None:
            return []
        running = (task for task in self.leftovers if task.status.state is TaskState.RUNNING)
        settled = (task for task in running if not task.is_on_trial and not task.is_leaving)
        return [task for task in settled if _has_version(task, earlier)]

    @cached_property
    def surplus(self) -> list[Task]:
        """The old tasks that get no successor."""
        kept = set(self.slots)
        return [task for slot, task in self.old_tasks.items() if slot not in kept]

    @cached_property
    def steps(self) -> list[Step]:
        """The starts of all new tasks. Those in new slots come first, because they wait for no update."""
        added = [self._step(slot, None) for slot in self.slots if slot not in self.old_tasks]
        return added + [self._step(slot_of(task), task) for task in self.replaced]

    @cached_property
    def memory(self) -> int:
        """The bytes that all new tasks will probably hold."""
        return sum(step.new.memory for step in self.steps)

    @cached_property
    def replaced(self) -> list[Task]:
        kept = (self.old_tasks[slot] for slot in self.slots if slot in self.old_tasks)
        return [task for task in kept if self._changes_sidecars or has_old_spec(self.view, task, self.service)]

    @cached_property
    def requirements(self) -> Requirements:
        """The joint requirements of one new task and its sidecars."""
        sidecars = (replace(example_task(item), main=MainTask("", shares_of(item))) for item in self.services[1:])
        tasks = (example_task(self.service), *sidecars)
        joint = joint_requirements([current_requirements(task, self.view) for task in tasks])
        return joint._replace(member_nodes=frozenset())

    @cached_property
    def _live_tasks(self) -> list[Task]:
        if self.before is None or self.before.is_stopped or self.runs_once:
            return []
        return list(filter(is_live, self.view.tasks_of_service(self.before.id)))

    @cached_property
    def _changes_sidecars(self) -> bool:
        tasks = self.old_tasks.values()
        return any(has_old_sidecar(self.view, task, sidecar) for sidecar in self.services[1:] for task in tasks)

    @cached_property
    def slots(self) -> list[Slot]:
        """The slots that have a task after the change."""
        spec = self.service.spec
        if spec.mode in (ServiceMode.GLOBAL, ServiceMode.GLOBAL_JOB):
            nodes = (node for node in self.view.nodes() if is_usable(node) and self._suits_images(node))
            return [node.id for node in nodes if matches(self.requirements.constraints, node)]
        wanted = min(1, spec.completions) if spec.mode.is_job else replicas_of(self.service)
        present: dict[int, Sequence[Task]] = {task.slot: [task] for task in self.old_tasks.values()}
        if len(present) > wanted:
            by_value = list(removal_order(self.view, self.service, set(present), present))
            return list(by_value[len(present) - wanted :])
        free = (slot for slot in count(1) if slot not in present)
        return [*sorted(present), *islice(free, wanted - len(present))]

    @cached_property
    def _expected_memory(self) -> dict[Slot, int]:
        """The bytes that the old task and sidecars of each slot hold, up to their new limits."""
        resources = {service.id: service.spec.task.resources for service in self.services}
        limits = {key: item.limits.memory_bytes for key, item in resources.items() if item and item.limits}

        def expected(task: Task) -> int:
            held = self._held.get(task.id, 0)
            return min(held, limits.get(task.service_id) or held)

        groups = {slot: (task, *tasks_beside(self.view, task)) for slot, task in self.old_tasks.items()}
        return {slot: sum(map(expected, group)) for slot, group in groups.items()}

    @cached_property
    def _mean_memory(self) -> int:
        return sum(self._expected_memory.values()) // max(1, len(self.old_tasks))

    def _suits_images(self, node: Node) -> bool:
        return all(suits_image(self.view, node, service.spec.task) for service in self.services)

    def _step(self, slot: Slot, old: Task | None) -> Step:
        memory = self._expected_memory.get(slot, self._mean_memory)
        return Step(self.demand_of(slot)._replace(memory=memory), old)

    def demand_of(self, slot: Slot) -> Demand:
        """Return what the new task of a slot needs."""
        task = example_task(self.service)
        if isinstance(slot, str):
            return Demand(task, self.requirements, slot)
        task = replace(task, slot=slot)
        requirements = self.requirements
        if taken := taken_nodes(self.view, task):
            requirements = requirements._replace(member_nodes=taken)
        bindings = (binding for service in self.services for binding in bindings_of(self.view, service, slot))
        volumes = (binding.volume for binding in bindings if binding.volume and binding.policy.waits)
        return Demand(task, requirements, next((volume.node_id for volume in volumes if volume.has_data), ""))


def main_name(spec: ServiceSpec) -> str:
    sidecar = settings_of(spec).sidecar
    return sidecar.main if sidecar else spec.name


def _has_version(task: Task, spec: ServiceSpec) -> bool:
    return not replaces_tasks(task.spec, replace(spec.task, force_update=task.spec.force_update))


def _as_released(view: View, release: Release, spec: ServiceSpec) -> Service:
    service = view.service_by_name(spec.name) or Service(id=spec.name, spec=spec)
    task = replace(spec.task, service_labels=spec.labels, force_update=force_update_of(release, spec, service))
    return replace(
        service,
        spec=replace(with_kept_replicas(spec, service.spec), task=task),
        spec_version=service.spec_version + 1,
        release=ReleaseMark(release.id, release.number),
    )
