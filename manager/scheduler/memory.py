"""The measured memory of nodes, and the limits by which the scheduler follows a plan that has counted it.

A measurement is only an estimate for the next version. So a limit makes a node the last choice, but never refuses it.
"""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from core.model import Task, TaskState, UpdateOrder
from core.settings.releases import ACTIVE
from manager.rules.releases import member_of, safe_release_of
from manager.rules.tasks import is_dirty, is_wanted, neighbours
from manager.rules.update_order import planned_order
from manager.rules.waits import may_still_run
from manager.scheduler.node_info import NodeInfo
from manager.scheduler.nodes import Nodes
from manager.state.store import View, slot_of


class MemoryUse(NamedTuple):
    """Bytes. Page cache counts as available, and not as held."""

    available: Mapping[str, int]
    """By the ids of nodes. A missing node counts as having enough."""
    held: Mapping[str, int]
    """By the ids of tasks. A missing task counts as needing nothing."""


UNMEASURED = MemoryUse({}, {})


def task_limits_of(view: View, task: Task) -> Mapping[str, int]:
    """Return `UpdatePlan.task_limits` of the task's service while its release or the revert runs."""
    service = view.service(task.service_id) if task.is_safe else None
    release = safe_release_of(view, service) if service else None
    if service is None or service.release is None or release is None or release.state not in ACTIVE:
        return {}
    member = member_of(release, service) if service.release.id == release.id else None
    return member.plan.task_limits if member and member.plan else {}


def full_nodes(view: View, nodes: Nodes, task: Task) -> Iterator[NodeInfo]:
    """Yield the nodes on which the plan has no memory for the task. Tasks that are stopping still hold theirs."""
    for node_id, limit in task_limits_of(view, task).items():
        if (info := nodes.get(node_id)) is not None:
            others = (claim for task_id, claim in info.claims.items() if task_id not in (task.id, task.replaces))
            if sum(claim.service_id == task.service_id for claim in others) >= limit:
                yield info


def may_await_memory(view: View, task: Task) -> bool:
    """Return whether another task of the service will soon end, and no slot lacks its task meanwhile."""
    if task.replaces:
        return False
    present = [other for other in view.tasks_of_service(task.service_id) if may_still_run(view, other)]
    if not any(is_wanted(other) and slot_of(other) == slot_of(task) for other in present):
        return is_added_before_stops(view, task)
    places = {(slot_of(other), other.is_on_trial) for other in present}
    has_overlap = len(places) < len(present)
    return has_overlap or not all(map(is_wanted, present))


def is_added_before_stops(view: View, task: Task) -> bool:
    """Return whether the task is an added replica without a node, and old tasks will stop first to free memory."""
    service = view.service(task.service_id)
    if service is None or task.status.state is not TaskState.PENDING or not task_limits_of(view, task):
        return False
    is_added = all(other.id == task.id for other in neighbours(view, task))
    if not is_added or planned_order(view, service) is not UpdateOrder.STOP_FIRST:
        return False
    present = (other for other in view.tasks_of_service(service.id) if may_still_run(view, other))
    return any(is_dirty(view, other, service) for other in present)
