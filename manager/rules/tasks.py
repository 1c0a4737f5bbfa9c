"""Functions about tasks. The orchestrators, the allocator and the control API use them."""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import replace
from enum import Enum
from functools import lru_cache

from core.clock import SECOND
from core.ids import IdSource
from core.model import (
    FailureStreak,
    GenericResource,
    Node,
    NodeState,
    Placement,
    Service,
    StatusCode,
    Task,
    TaskSpec,
    TaskState,
    TaskStatus,
)
from core.settings.defaults import without_defaults
from core.settings.service import settings_of
from core.settings.volumes import without_volume_settings
from manager.rules.constraints import matches, parse_constraints
from manager.rules.ingress_network import lacks_route_address
from manager.rules.nodes import is_usable, name_of_node
from manager.rules.paths import admits_all, uses_of
from manager.rules.platforms import suits_image
from manager.rules.sidecars import members_of, shares_of, sidecars_of, tasks_beside
from manager.rules.teams import is_open_to
from manager.state.store import Event, EventKind, View, slot_of

_LATER = 2**63
"""Stands for the creation time of a task that is not stored yet."""
END_OF_STREAK = 600 * SECOND
"""A task that fails after it has run for this time (ns) begins a new streak of failures."""
_BY_ITSELF = (TaskState.COMPLETE, TaskState.FAILED, TaskState.REJECTED)


def is_wanted(task: Task) -> bool:
    return task.desired_state < TaskState.SHUTDOWN


def is_dead(task: Task) -> bool:
    return task.status.state > TaskState.RUNNING


def is_live(task: Task) -> bool:
    return is_wanted(task) and not is_dead(task)


def holds_slot(task: Task) -> bool:
    """Return whether the task is live, and neither stands by nor only runs on until its replacement does."""
    return is_live(task) and not task.is_leaving and not task.is_standby


def counts_as_running(view: View, task: Task) -> bool:
    """Return whether the task counts as running for Docker: even while it stops, but not if its node is down."""
    if task.status.state is not TaskState.RUNNING:
        return False
    node = view.node(task.node_id)
    return node is None or node.status.state is not NodeState.DOWN


def ended_by_itself(task: Task) -> bool:
    """Return false if a manager stopped the task, or if its node was lost."""
    return task.status.state in _BY_ITSELF


def is_interrupted_server(task: Task) -> bool:
    """Return whether a task with the defaults of `safe` was interrupted. Its exit code then says nothing."""
    return task.status.was_interrupted and settings_of(task.spec).has_safe_defaults


def run_time(status: TaskStatus) -> int:
    """Return for how long (ns) an ended task was in the state RUNNING."""
    return max(0, status.timestamp - status.started_at) if status.started_at else 0


def host_of(view: View, task: Task) -> str:
    """Return the hostname of the task's node, or the node's id if the hostname is unknown."""
    return name_of_node(view, task.node_id)


def label_of(view: View, task: Task) -> str:
    """Return a name such as `web.3 on w1`."""
    slot = f".{task.shown_slot}" if task.shown_slot else ""
    return f"{task.service_name}{slot} on {host_of(view, task)}"


def was_rejected_by_manager(task: Task) -> bool:
    """Return whether a manager has rejected the task. Its container may still run."""
    return task.status.state is TaskState.REJECTED and task.status.code == StatusCode.REJECTED_BY_MANAGER


def was_rejected_by_node(task: Task) -> bool:
    """Return whether the task's node could not prepare it, for example because a pull has failed."""
    return task.status.state is TaskState.REJECTED and not was_rejected_by_manager(task)


def was_placed(task: Task) -> bool:
    return task.status.state >= TaskState.ASSIGNED and task.status.code != StatusCode.NEVER_PLACED


def is_unplaceable(task: Task) -> bool:
    """Return whether the scheduler or the allocator has found no node or address for the task."""
    return task.status.state < TaskState.ASSIGNED and bool(task.status.err)


def awaits_stop_of(task: Task, other: Task) -> bool:
    """Return whether `task` does not start while `other`, a live task of its slot, runs."""
    if task.desired_state is not TaskState.READY:
        return False
    return task.replaces == other.id or (other.desired_state > TaskState.READY and not other.is_leaving)


def in_order(tasks: Iterable[Task]) -> list[Task]:
    """Return the tasks from the oldest to the newest. Tasks with the same creation time are ordered by id."""
    return sorted(tasks, key=lambda task: (task.meta.created_at or _LATER, task.id))


def later_than(task: Task, tasks: Sequence[Task]) -> Sequence[Task]:
    """Return those of the sorted `tasks` that follow `task`."""
    task_ids = [other.id for other in tasks]
    return tasks[task_ids.index(task.id) + 1 :]


def newest(tasks: Iterable[Task]) -> Task | None:
    return next(reversed(in_order(tasks)), None)


def neighbours(view: View, task: Task) -> Sequence[Task]:
    """Return the tasks in the slot of `task`, including `task`. Those on trial or on standby keep to themselves."""
    tasks = view.tasks_of_slot(task.service_id, slot_of(task))
    return [other for other in tasks if other.is_on_trial == task.is_on_trial and other.is_standby == task.is_standby]


def without_trial(service: Service) -> Service:
    """Return the service with the task spec and the spec version that its tasks have unless they are on trial.

    In a switch, the old tasks also keep their number, unless the autoscaler sets it.
    """
    if service.trial is None or service.previous_spec is None:
        return service
    spec = replace(service.spec, task=service.previous_spec.task)
    if service.trial.is_switch and settings_of(service.spec).autoscale is None:
        spec = replace(spec, replicas=service.previous_spec.replicas)
    return replace(service, spec=spec, spec_version=service.trial.old_version)


def service_for(service: Service, task: Task) -> Service:
    """Return the service with the spec that applies to `task` and to its replacement."""
    return service if task.is_on_trial else without_trial(service)


def may_have(view: View, node: Node | None, service: Service) -> bool:
    """Return whether the service may start a task on the node."""
    if node is None or not is_usable(node) or not suits_group(view, node, service):
        return False
    has_paths = all(admits_all(uses_of(view, member), node) for member in members_of(view, service))
    return has_paths and suits_images(view, node, service)


def suits_images(view: View, node: Node, service: Service) -> bool:
    """Return whether the images of the service and of its sidecars exist for the node's platform."""
    return all(suits_image(view, node, member.spec.task) for member in members_of(view, service))


def is_eligible(view: View, node: Node, service: Service) -> bool:
    """Return whether the node suits the service's constraints and images, whatever its present state."""
    return suits_images(view, node, service) and suits_group(view, node, service)


def is_skipped(view: View, node: Node, service: Service) -> bool:
    """Return whether a global service leaves out the node for its platform.

    If the images suit no node at all, they are a mistake, for which the old tasks must not all stop.
    """
    return not suits_images(view, node, service) and any(is_eligible(view, other, service) for other in view.nodes())


def suits_group(view: View, node: Node, service: Service) -> bool:
    """Return whether the node satisfies the constraints of the service, of its sidecars and of its team."""
    members = members_of(view, service)
    return all(satisfies(node, member.spec.task) for member in members) and is_open_to(view, service.spec.name, node)


def satisfies(node: Node, spec: TaskSpec) -> bool:
    return spec.placement is None or matches(parse_constraints(spec.placement.constraints), node)


def is_dirty(view: View, task: Task, service: Service) -> bool:
    """Return whether `task` must be replaced to match the current specs of `service` and of its sidecars.

    A change of a sidecar raises the spec version of its main service (see manager.orchestrator.sidecar_updates).
    """
    if task.spec_version == service.spec_version:
        return False
    if has_old_spec(view, task, service):
        return True
    sidecars = () if service.spec.mode.is_job else sidecars_of(view, service.spec.name)
    return any(has_old_sidecar(view, task, sidecar) for sidecar in sidecars)


def has_old_sidecar(view: View, task: Task, sidecar: Service) -> bool:
    """Return whether a main task has this sidecar with an outdated spec, or has got its node without the sidecar."""
    beside = (other for other in tasks_beside(view, task) if other.desired_state < TaskState.REMOVE)
    own = newest(other for other in beside if other.service_id == sidecar.id)
    return task.status.state >= TaskState.ASSIGNED if own is None else has_old_spec(view, own, sidecar)


def has_old_spec(view: View, task: Task, service: Service) -> bool:
    """Return whether `task` itself must be replaced to match the current spec of `service`.

    A task is kept if the specs differ only in registry credentials, in explicit default values, in the settings of
    volumes, or in constraints that the task's node satisfies. A cron job's new spec applies only to its next tasks.
    """
    if task.spec_version == service.spec_version or service.cron is not None:
        return False
    if task.main is not None and task.main.shares != shares_of(service):
        return True
    wanted = service.spec.task
    difference = _Difference.NONE if task.spec is wanted else _compare(_Pair(task.spec, wanted))
    if difference is not _Difference.NONE:
        node = view.node(task.node_id)
        if difference is _Difference.MORE or node is None or not satisfies(node, wanted):
            return True
    if task.status.state < TaskState.RUNNING and changes_readiness_check(task.spec, wanted):
        return True  # its agent would keep checking the old port
    if task.status.state > TaskState.NEW and lacks_route_address(view, task, service):
        return True
    # The allocator has not assigned the ports of a NEW task yet.
    return task.status.state > TaskState.NEW and not _has_ports(task, service)


def changes_readiness_check(old: TaskSpec, new: TaskSpec) -> bool:
    """Return whether `old` has a readiness check, and `new` has other routes or other ports to check."""
    own, wanted = settings_of(old), settings_of(new)
    return own.ready.ports is not None and (own.ready.ports, own.routes) != (wanted.ready.ports, wanted.routes)


def replaces_tasks(old: TaskSpec, new: TaskSpec) -> bool:
    """Return whether a change from `old` to `new` replaces tasks on any node."""
    return _compare(_Pair(old, new)) is _Difference.MORE


class _Difference(Enum):
    NONE = 0
    CONSTRAINTS = 1
    MORE = 2


class _Pair:
    """A cache key for `_compare`. It compares specs by identity, because equality is slow."""

    __slots__ = ("one", "other")

    def __init__(self, one: TaskSpec, other: TaskSpec) -> None:
        self.one = one
        self.other = other

    def __hash__(self) -> int:
        return hash((id(self.one), id(self.other)))

    def __eq__(self, pair: object) -> bool:
        return isinstance(pair, _Pair) and self.one is pair.one and self.other is pair.other


@lru_cache(maxsize=256)
def _compare(pair: _Pair) -> _Difference:
    one, other = (without_defaults(without_volume_settings(spec)) for spec in (pair.one, pair.other))
    if one == other:
        return _Difference.NONE
    return _Difference.CONSTRAINTS if _without_constraints(one) == _without_constraints(other) else _Difference.MORE


def _without_constraints(spec: TaskSpec) -> TaskSpec:
    return replace(spec, placement=replace(spec.placement or Placement(), constraints=()))


def _has_ports(task: Task, service: Service) -> bool:
    """Return whether the task has the service's ports. A port without a number matches any allocated number."""
    ports = service.spec.endpoint.ports if service.spec.endpoint else ()
    if task.ports == ports:
        return True
    wanted, held = Counter(ports), Counter(task.ports)
    stated = Counter({port: number for port, number in wanted.items() if port.published_port})
    picked = Counter(replace(port, published_port=0) for port in (held - stated).elements())
    return stated <= held and picked == wanted - stated


def spec_changed(event: Event) -> bool:
    """Return whether the event creates a service or changes a service's spec."""
    return (
        isinstance(event.object, Service)
        and event.kind is not EventKind.DELETE
        and not (isinstance(event.old, Service) and event.old.spec_version == event.object.spec_version)
    )


def was_autoscaled(event: Event) -> bool:
    """Return whether the autoscaler has changed a service's number of replicas. This keeps the spec version."""
    service, old = event.object, event.old
    return isinstance(service, Service) and isinstance(old, Service) and service.autoscale != old.autoscale


def reserved_units(task: Task) -> tuple[GenericResource, ...]:
    """Return the generic resources that only this task has. With a reservation of 0, it shares the kind's units."""
    reservations = task.spec.resources.reservations if task.generic and task.spec.resources else None
    if reservations is None:
        return task.generic
    kinds = {item.kind for item in reservations.generic if item.value}
    shared = {item.kind for item in reservations.generic} - kinds
    return tuple(item for item in task.generic if item.kind not in shared)


def replicas_of(service: Service) -> int:
    return 1 if service.spec.replicas is None else service.spec.replicas


def iteration_of(service: Service) -> int | None:
    if not service.spec.mode.is_job:
        return None
    return service.job_status.iteration if service.job_status else 0


def target_state_of(service: Service) -> TaskState:
    return TaskState.COMPLETE if service.spec.mode.is_job else TaskState.RUNNING


def new_task(service: Service, slot: int, node_id: str, ids: IdSource, now: int, desired: TaskState) -> Task:
    return Task(
        id=ids(),
        service_id=service.id,
        service_name=service.spec.name,
        slot=slot,
        node_id=node_id,
        spec=service.spec.task,
        spec_version=service.spec_version,
        status=TaskStatus(now, TaskState.NEW, "created"),
        desired_state=desired,
        job_iteration=iteration_of(service),
        scheduled_at=service.cron.run.scheduled_at if service.cron and service.cron.run else 0,
    )


def example_task(service: Service) -> Task:
    """Return an example of the service's next task, which has no node yet."""
    endpoint = service.spec.endpoint
    return Task(
        service_id=service.id,
        service_name=service.spec.name,
        spec=service.spec.task,
        ports=endpoint.ports if endpoint else (),
        status=TaskStatus(state=TaskState.PENDING),
    )


def successor(service: Service, task: Task, ids: IdSource, now: int) -> Task:
    """Return a new task that replaces `task`. The controller `Starter` starts the new task after the restart delay."""
    new = new_task(service_for(service, task), task.slot, "" if task.slot else task.node_id, ids, now, TaskState.READY)
    if task.is_on_trial and service.trial is not None:
        new = replace(new, is_on_trial=True)
    if task.replaces:  # it has not started, so the task before it may still run
        new = replace(new, replaces=task.replaces)
    if not ended_by_itself(task) or task.spec != new.spec or task.job_iteration != new.job_iteration:
        return new
    earlier = task.failures
    if earlier is None or run_time(task.status) >= END_OF_STREAK:
        earlier = FailureStreak(since=min(task.status.timestamp, now), first_id=task.id)
    streak = replace(
        earlier,
        count=earlier.count + 1,
        last=task.status,
        node_id=task.node_id,
        rejections=earlier.rejections + 1 if was_rejected_by_node(task) else 0,
        excused=earlier.excused + task.is_excused,
    )
    return replace(new, failures=streak)
