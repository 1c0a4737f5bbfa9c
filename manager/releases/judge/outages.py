"""Finds a replica that is down only because no node can take its new version. A revert ends that outage."""

from collections.abc import Sequence

from core.model import Release, ReleaseCause, Service, ServiceSpec, Task
from core.settings.releases import Action, Cause
from manager.releases.plan.changes import GroupChange, main_name
from manager.rules.nodes import name_of_node
from manager.rules.release_contents import index_of, sidecars_in, unpacked
from manager.rules.tasks import is_live, is_unplaceable
from manager.scheduler.dry_run import DryRun, why_no_node
from manager.state.store import Slot, View
from manager.stops.guards import ROOM_WAIT

_LONGEST_WAIT = 2 * ROOM_WAIT
"""How long (ns) such a replica waits for room. Meanwhile, the release's switches give up theirs."""


def outage_without_node(view: View, release: Release, service: Service, now: int) -> ReleaseCause | None:
    """Return the cause of the release's failure if a slot has no task on a node, but its earlier version would."""
    main = view.service_by_name(main_name(service.spec))
    if main is None or not (down := _slots_without_node(view, main)):
        return None
    name = main.spec.name
    specs = _specs_after_revert(release, name)
    if name not in specs:
        return None
    new = GroupChange(view, release, name)
    earlier = GroupChange(view, release, name, specs=specs)
    if earlier.runs_once or new.requirements == earlier.requirements:
        return None
    # A global service may leave some nodes on purpose, but not all. A user may have scaled a service up again.
    wanted = {*(new.slots or earlier.slots), *(slot for slot, tasks in down.items() if tasks)}
    kept = wanted.intersection(earlier.slots)
    reasons = {slot: _why_no_node(new, slot, tasks, now) for slot, tasks in down.items() if slot in kept}
    if not any(reasons.values()):
        return None
    run = DryRun(view)  # it counts silent nodes as ready, and tasks that stop as gone
    for slot, reason in reasons.items():
        if reason and run.place(new.demand_of(slot)) is None and run.place(earlier.demand_of(slot)) is not None:
            replica = f"{name} on {name_of_node(view, slot)}" if isinstance(slot, str) else f"{name}.{slot}"
            message = f"{replica} is down, and no node can take its new version: {reason}"
            return ReleaseCause(Cause.NO_NODE, message, service.spec.name)
    return None


def _slots_without_node(view: View, service: Service) -> dict[Slot, Sequence[Task]]:
    """Return the slots whose live tasks, if any, have all found no node, with these tasks."""
    live = {slot: list(filter(is_live, tasks)) for slot, tasks in view.slots(service.id).items()}
    return {slot: tasks for slot, tasks in live.items() if all(map(is_unplaceable, tasks))}


def _specs_after_revert(release: Release, main: str) -> dict[str, ServiceSpec]:
    """Return the earlier specs of a service and its sidecars, without those that the release adds."""
    wanted, earlier = unpacked(release.specs)
    members = index_of(release).by_name
    names = (name for name in (main, *sidecars_in(release, main)) if name in wanted)
    return {name: earlier.get(name, wanted[name]) for name in names if members[name].action != Action.CREATE}


def _why_no_node(change: GroupChange, slot: Slot, waiting: Sequence[Task], now: int) -> str:
    """Return why the slot's new task has no node; empty while it may soon get room."""
    overdue = (task for task in waiting if now >= (task.meta.created_at or now) + _LONGEST_WAIT)
    return next((task.status.err for task in overdue), "") or why_no_node(change.view, change.demand_of(slot))
