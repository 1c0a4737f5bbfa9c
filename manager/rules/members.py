"""Counts the members of a service with a quorum, and decides whether one may be interrupted.

A member is a slot with its task and its own volumes. pyswarm replicates nothing: it only keeps its own actions from
taking a member that the quorum needs. Updates, moves and backups ask `why_needed`, and drains `why_node_is_needed`.
"""

from collections.abc import Iterator

from core.clock import SECOND
from core.model import Availability, NodeState, Service, Task, TaskState, Volume
from core.settings import volumes
from core.settings.service import settings_of
from manager.rules.bindings import claimants, group_bindings
from manager.rules.conditions import serving_tasks
from manager.rules.nodes import may_return_soon
from manager.rules.sidecars import main_task_of, may_serve
from manager.rules.tasks import is_live, label_of, replicas_of, satisfies
from manager.state.store import View

RECOVERY_TIME = 90 * SECOND
"""A member usually passes its health check within this time (ns) after its start or a failover."""


def quorum_of(service: Service | None) -> int:
    """Return how many members must stay healthy; 0 if the service has no quorum."""
    return settings_of(service.spec).quorum if service is not None else 0


def fails_health_check(task: Task) -> bool:
    return task.status.state is TaskState.RUNNING and bool(task.status.err)


def end_of_recovery(task: Task) -> int:
    """Return the time (ns) until which a member that fails its health check may only be in a failover."""
    return task.meta.updated_at + RECOVERY_TIME


def available(view: View, service: Service) -> list[Task]:
    """Return the healthy members that nothing is about to interrupt."""
    return [task for task in serving_tasks(view, service) if _stays(view, service, task)]


def why_needed(view: View, task: Task) -> str:
    """Return why the quorum forbids to stop or pause the task now; empty if it does not.

    An unhealthy member can be needed too: checks fail during a failover, also on the member that takes over.
    """
    task = main_task_of(view, task)
    return _why_others_are_too_few(view, task) if _has_started(view, task) else ""


def why_node_is_needed(view: View, task: Task) -> str:
    """Return why the quorum forbids to take the task's node from it; empty if it does not.

    A member that restarts counts too: its task may be replaced, but the successor needs the data on this node.
    """
    task = main_task_of(view, task)
    is_member = _has_started(view, task) or _is_restarting(view, task)
    return _why_others_are_too_few(view, task) if is_member else ""


def _why_others_are_too_few(view: View, task: Task) -> str:
    service = view.service(task.service_id)
    quorum = quorum_of(service)
    if service is None or not quorum:
        return ""
    others = sum(other.id != task.id for other in available(view, service))
    if others >= quorum:
        return ""
    rest = f"only {others} of its members would be available without {label_of(view, task)}"
    return f"{service.spec.name} has a quorum of {quorum}, but {rest}"


def awaits_member(view: View, service: Service) -> bool:
    """Return whether a member is missing only while it restarts, its volume is copied, or its node reconnects.

    One that has failed several times in a row is not awaited, because it may need a repair.
    """
    tasks = list(filter(is_live, view.tasks_of_service(service.id)))
    own = (volume for task in tasks for volume in volumes_of(view, service, task.slot))
    returning = (task for task in tasks if task.failures is None or task.failures.count <= 1)
    is_restarting = any(_is_restarting(view, task) for task in returning)
    return is_restarting or any(map(_is_being_copied, own)) or awaits_node(view, service)


def awaits_node(view: View, service: Service) -> bool:
    """Return whether a member's node is silent, reconnects to a new leader, or has only just returned."""
    nodes = (view.node(task.node_id) for task in view.tasks_of_service(service.id) if is_live(task))
    return any(may_return_soon(node) or node.status.probation_end for node in filter(None, nodes))


def why_volume_is_needed(view: View, volume: Volume) -> str:
    """Return `why_needed` for the first task of the volume that must not be interrupted."""
    reasons = (why_needed(view, task) for task in claimants(view, volume))
    return next(filter(None, reasons), "")


def service_of(view: View, volume: Volume) -> Service | None:
    """Return the service with a quorum whose member has this volume, also while it is scaled to 0."""
    service = view.service_by_name(volume.service_name)
    if service is None or not quorum_of(service):
        return None
    is_mounted = any(own.id == volume.id for own in volumes_of(view, service, volume.slot))
    return service if is_mounted else None


def volumes_of(view: View, service: Service, slot: int) -> list[Volume]:
    """Return the stored volumes that only this slot has."""
    own = (binding.volume for binding in group_bindings(view, service, slot) if binding.mounted.is_per_slot)
    return list(filter(None, own))


def taken_nodes(view: View, task: Task) -> frozenset[str]:
    """Return the ids of the nodes that cannot take the task, because a node has at most one member.

    This includes another service's task that mounts a member's volume, because it would give that volume its home.
    """
    service = view.service(task.service_id)
    if service is None:
        return frozenset()
    if quorum_of(service):
        return frozenset(nodes_of_others(view, service, task.slot))
    taken: set[str] = set()
    for binding in group_bindings(view, service, task.slot) if task.spec.container.mounts else ():
        volume = binding.volume
        if volume is not None and not volume.node_id and (owner := service_of(view, volume)):
            taken.update(nodes_of_others(view, owner, volume.slot))
    return frozenset(taken)


def nodes_of_others(view: View, service: Service, slot: int) -> Iterator[str]:
    """Yield the ids of the nodes that have or receive the data of another member."""
    size = replicas_of(service)
    for volume in view.find(Volume, "service", service.spec.name):
        if volume.slot == slot or 0 < size < volume.slot or service_of(view, volume) is None:
            continue
        if volume.node_id:
            yield volume.node_id
        if volume.transfer is not None and volume.transfer.is_active:
            yield volume.transfer.to_node


def backup_interrupts(volume: Volume) -> bool:
    return volumes.settings_of(volume.labels).backup_mode is not volumes.BackupMode.LIVE


def _has_started(view: View, task: Task) -> bool:
    return is_live(task) and task.status.state is TaskState.RUNNING and may_serve(view, task)


def _is_restarting(view: View, task: Task) -> bool:
    """Return whether the task does not run yet, and its slot has data on its node."""
    service = view.service(task.service_id)
    if service is None or not is_live(task) or task.status.state >= TaskState.RUNNING:
        return False
    return any(volume.has_data and volume.node_id == task.node_id for volume in volumes_of(view, service, task.slot))


def _stays(view: View, service: Service, task: Task) -> bool:
    node = view.node(task.node_id)
    if node is None or node.status.state is not NodeState.READY or node.spec.availability is Availability.DRAIN:
        return False
    if node.status.probation_end or task.slot > replicas_of(service):
        return False
    if not (satisfies(node, task.spec) or satisfies(node, service.spec.task)):
        return False
    own = volumes_of(view, service, task.slot)
    if any(volume.node_id != task.node_id for volume in own):  # forgotten, or adopted on another node
        return False
    return not any(map(_is_being_copied, own))


def _is_being_copied(volume: Volume) -> bool:
    if volume.transfer is not None and volume.transfer.is_active:
        return True
    return bool(volume.standby.run_id) or (bool(volume.backup.run_id) and backup_interrupts(volume))
