"""Undoes the update of a superseded release that no node can take, while the service waits for its turn.

With that spec, a task that crashes or stops for a backup could not start again.
"""

from core.model import Release, Service, UpdateFailure, UpdateState
from core.settings.releases import State
from manager.orchestrator.update_status import roll_back, state_of
from manager.releases.plan.changes import GroupChange, main_name
from manager.rules.releases import active_release, changed_services, has_mark, services_of
from manager.rules.sidecars import members_of
from manager.rules.tasks import is_dirty, is_live, is_unplaceable, replaces_tasks, was_placed
from manager.scheduler.dry_run import why_no_node
from manager.state.store import Transaction, View, slot_of


def undo_unplaceable(tx: Transaction, stack: str, now: int) -> None:
    release = active_release(tx, stack)
    if release is None or release.state == State.REVERTING:
        return
    services = services_of(tx, stack)
    changed = (services[member.name] for member in changed_services(release) if member.name in services)
    waiting = {main_name(service.spec) for service in changed if not has_mark(release, service)}
    for service in (services[name] for name in sorted(waiting) if name in services):
        if _is_left_over(tx, release, service) and (reason := _why_no_node(tx, release, service)):
            cause = f"release {release.number} has superseded it, and no node can take it: {reason}"
            roll_back(tx, service, UpdateFailure(f"because {cause}", cause=cause), now)


def _is_left_over(view: View, release: Release, service: Service) -> bool:
    """Return whether the service has an earlier release's update, and only tasks from before it have a node."""
    status = service.update_status
    if status is None or state_of(service) is not UpdateState.UPDATING or service.trial is not None:
        return False
    if any(has_mark(release, member) for member in members_of(view, service)):
        return False
    restored = service.spec if status.is_for_sidecars else service.previous_spec
    placed = [task for task in view.tasks_of_service(service.id) if is_live(task) and was_placed(task)]
    if restored is None or not placed:
        return False
    return all(is_dirty(view, task, service) and not replaces_tasks(task.spec, restored.task) for task in placed)


def _why_no_node(view: View, release: Release, service: Service) -> str:
    specs = {member.spec.name: member.spec for member in members_of(view, service)}
    change = GroupChange(view, release, service.spec.name, specs=specs)
    waiting = (task for task in view.tasks_of_service(service.id) if is_live(task) and is_unplaceable(task))
    return next(filter(None, (why_no_node(view, change.demand_of(slot_of(task))) for task in waiting)), "")
