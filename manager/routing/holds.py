"""Decides when routers hold a service's requests: from a planned stop of its last task until a successor serves.

A crash during a release counts as planned, because the revert brings a successor.

The hold follows from the stored tasks. So it reaches the routers in the change that removes the last server, before the
task may stop, and a new leader continues it. The routers limit its length (`worker/router/holding.py`).
"""

from collections.abc import Sequence
from typing import NamedTuple

from core.model import Service, ServiceSpec, Task, TaskState
from core.model.router_messages import HOLD_ERROR
from core.settings.releases import ACTIVE
from core.settings.service import settings_of
from core.settings.stops import StopReason
from manager.routing.maintenance import maintenance_of
from manager.rules.nodes import hostname_of
from manager.rules.releases import is_first, safe_release_of
from manager.rules.sidecars import tasks_beside
from manager.rules.tasks import ended_by_itself, is_dead, is_live, is_unplaceable, is_wanted
from manager.state.store import View, slot_of

_RESTARTS = (
    StopReason.UPDATE,
    StopReason.SWITCHED,
    StopReason.UNDONE,
    StopReason.CANARY_ENDED,
    StopReason.REPLACED,
    StopReason.REBALANCE,
    StopReason.VOLUME_MOVE,
    StopReason.VOLUME_RESTORE,
    StopReason.BACKUP,
)
"""After these stops, a successor without a node may only be waiting for the old task's room or data."""
_OFF_THE_NODE = (StopReason.DRAIN, StopReason.CONSTRAINT, StopReason.TEAM, StopReason.RESOURCES, StopReason.ENCRYPTION)


class PlannedHold(NamedTuple):
    duration: int = 0
    """The time (ns) for which all routers hold the requests of all routes; 0 if some get 503 at once."""
    why_not: str = ""
    """A clause such as `the route shop.test/ has hold: off`. Empty for a service without routes."""


def planned_hold(view: View, spec: ServiceSpec) -> PlannedHold:
    """Return how long the requests of the service's routes would wait during a planned stop, or why they would not."""
    routes = settings_of(spec).routes
    if not routes:
        return PlannedHold()
    shortest = min(routes, key=lambda route: route.hold)
    if not shortest.hold:
        return PlannedHold(why_not=f"the route {shortest.key} has `hold: off`")
    if nodes := _routers_without_lua(view):
        return PlannedHold(why_not=f"the router's HAProxy on {nodes} lacks Lua")
    return PlannedHold(shortest.hold)


def is_held(view: View, service: Service) -> bool:
    """Return whether all routers have been told to hold the requests of a service without servers.

    They do so for each route's `hold`. Only they know whether that time is over.
    """
    if stopped_task(view, service, None) is None:
        return False
    return not maintenance_of(view, service) and not _routers_without_lua(view)


def stopped_task(view: View, service: Service, earlier: Task | None) -> Task | None:
    """Return the task for whose successor the requests wait, given that none serves; None if they do not wait.

    `earlier` is the last result, because the limit of the task history may have deleted that task.
    """
    if service.is_stopped:
        return None
    slots = list(view.slots(service.id).values())
    if earlier is not None:  # its slot comes first, because another task would begin a new hold
        slots.insert(0, (view.task(earlier.id) or earlier, *view.tasks_of_slot(service.id, slot_of(earlier))))
    return next(filter(None, (_stopped_for_successor(view, service, tasks) for tasks in slots)), None)


def _stopped_for_successor(view: View, service: Service, slot: Sequence[Task]) -> Task | None:
    """Return the slot's last task that has served, if its stop was planned and another is coming.

    Successors that have failed before they served do not end the wait, because the next try or a revert may succeed.
    """
    served = [task for task in slot if _has_served(view, task)]
    if not served or any(map(is_live, served)):
        return None
    coming = [task for task in slot if is_wanted(task)]
    last = _last_to_serve(served, coming)
    if last.stop_reason in _OFF_THE_NODE:
        return None if all(map(is_unplaceable, coming)) else last
    is_planned = last.stop_reason in _RESTARTS or _has_crashed_in_release(view, service, last)
    return last if coming and is_planned else None


def _last_to_serve(served: Sequence[Task], coming: Sequence[Task]) -> Task:
    """Return the one of a slot's stopped tasks that has had the clients last."""
    # A node that comes back reports the end of its task long after another one has taken over.
    last_start = max(task.status.started_at for task in served)
    restarted = (task for task in served if task.stop_reason in _RESTARTS)
    is_restarting = any(_has_outlived_creation(task, other) for task in restarted for other in coming)
    lost = [task for task in served if task.stop_reason == StopReason.NODE_DOWN]
    outdated = [task for task in lost if is_restarting or task.status.started_at < last_start]
    recent = [task for task in served if task not in outdated]
    # So can a replacement that has become needless, because the node of the task has returned.
    needed = [task for task in recent if task.stop_reason != StopReason.NOT_NEEDED] or recent
    return max(reversed(needed), key=lambda task: task.meta.updated_at)


def _has_outlived_creation(task: Task, successor: Task) -> bool:
    return not is_dead(task) or task.meta.updated_at >= successor.meta.created_at


def _has_crashed_in_release(view: View, service: Service, task: Task) -> bool:
    """Return whether an active release has started the task in place of an earlier one, and the task has ended."""
    release = safe_release_of(view, service) if ended_by_itself(task) else None
    if release is None or release.state not in ACTIVE or is_first(release):
        return False
    return task.meta.created_at >= release.meta.created_at


def _has_served(view: View, task: Task) -> bool:
    """Return whether the task has been ready. One that runs may still wait for the first start of its sidecars."""
    if not _has_run(task) or task.is_untested:
        return False
    sidecars = tasks_beside(view, task)
    return not is_live(task) or task.status.err != "" or all(map(_has_run, sidecars)) or any(map(is_dead, sidecars))


def _has_run(task: Task) -> bool:
    return task.status.state is TaskState.RUNNING or task.status.started_at > 0


def _routers_without_lua(view: View) -> str:
    nodes = (node for node in view.nodes() if any(error.id == HOLD_ERROR for error in node.route_errors))
    return ", ".join(sorted(map(hostname_of, nodes)))
