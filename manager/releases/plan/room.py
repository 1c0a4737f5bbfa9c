"""Fits the updates of a release into the room that the nodes have.

If all fit at the same time, nothing changes. Otherwise, the services take turns. Each keeps as much overlap as leaves
room for the later ones: a switch, else batches, else stop-first.

Room means reservations and measured memory. Memory only decides about overlaps and nodes: it makes no task unplaceable.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace

from core.model import Release, Task
from core.model.releases import UpdatePlan
from core.settings.releases import ORDER_KEY, Method, Revert
from core.settings.service import settings_of
from core.units import format_size
from manager.releases.plan.changes import GroupChange, Step
from manager.releases.plan.methods import stop_first
from manager.scheduler.dry_run import HEADROOM, Demand, DryRun
from manager.scheduler.memory import MemoryUse
from manager.scheduler.requirements import requirements_of
from manager.state.store import View

_KEY = "deploy.resources.reservations"
IN_BATCHES = UpdatePlan(Method.BATCHES, "the nodes have no room for all new tasks", _KEY, lacks_room=True)
Plans = dict[GroupChange, UpdatePlan]


def fitted(view: View, release: Release, wished: Plans, memory: MemoryUse) -> Plans:
    """Return plans that fit. `wished` has all changes in the release's order."""
    needed = sum(change.memory for change in wished) * HEADROOM
    tight = {node_id: size for node_id, size in memory.available.items() if size < needed}
    if not any(_competes(change, plan, bool(tight)) for change, plan in wished.items()):
        return _with_standby(wished)
    run = DryRun(view, memory._replace(available=tight))
    for task in _removed_first(view, release):
        run.remove(task)
    at_once = _fit(run, wished, at_once=True)
    plans = wished if at_once else _taking_turns(run, wished)
    with_standby = _with_standby(plans)
    if with_standby != plans and _fit(run, with_standby, at_once):
        plans = with_standby
    return _with_task_limits(run, plans, at_once)


def _taking_turns(run: DryRun, wished: Plans) -> Plans:
    plans = _in_turns(run, wished)
    for change, plan in list(plans.items()):
        if plan is IN_BATCHES:
            plans[change] = _switch_or_batches(run, plans, change, wished[change])
    return _with_predecessors(run, plans)


def _with_standby(plans: Plans) -> Plans:
    """Let the switches keep the tasks of the last proved version, if a revert can use them."""
    found = dict(plans)
    for change, plan in plans.items():
        if plan.method == Method.SWITCH and change.release.options.revert != Revert.NEVER and change.proved:
            found[change] = replace(plan, keeps_standby=True)
    return found


def _switch_or_batches(run: DryRun, plans: Plans, change: GroupChange, switch: UpdatePlan) -> UpdatePlan:
    """Return `switch` if it fits beside the other plans. Otherwise, return batches with the reason."""
    tried = plans | {change: switch}
    if _fit(run, tried):
        return switch
    if not run.available or not _fit(run, {other: _without_memory(plan) for other, plan in tried.items()}):
        return IN_BATCHES
    why = f"its tasks use {format_size(change.memory)} of memory, and not all new tasks fit beside the old ones"
    return replace(IN_BATCHES, why=why, key="")


def _without_memory(plan: UpdatePlan) -> UpdatePlan:
    return replace(plan, may_lack_memory=True)


def _competing(run: DryRun, plans: Plans) -> Plans:
    return {change: plan for change, plan in plans.items() if _competes(change, plan, bool(run.available))}


def _competes(change: GroupChange, plan: UpdatePlan, is_memory_tight: bool) -> bool:
    """Return whether the change needs room while the release runs, or frees some."""
    if plan.unplaceable or settings_of(change.service.spec).cron is not None:
        return False
    if is_memory_tight and change.memory:
        return True
    frees_room = any(map(reserves, (*change.replaced, *change.surplus)))
    return frees_room or (bool(change.steps) and change.steps[0].new.needs_room)


def reserves(task: Task) -> bool:
    return Demand(task, requirements_of(task)).needs_room


def _removed_first(view: View, release: Release) -> Iterator[Task]:
    for member in release.services:
        if member.conflict and (service := view.service_by_name(member.name)):
            yield from view.tasks_of_service(service.id)


def _fit(run: DryRun, plans: Plans, at_once: bool = False) -> bool:
    """Return whether the changes fit one after the other, or `at_once`. Leave the dry run as it is."""
    mark = run.mark
    fit = all(_carry_out(run, change, plan, keeps_old=at_once) for change, plan in _competing(run, plans).items())
    run.rollback(mark)
    return fit


def _in_turns(run: DryRun, wished: Plans) -> Plans:
    """Return plans without competing switches, in an order in which they fit. Leave the dry run as it is."""
    mark = run.mark
    plans: Plans = {}
    while remaining := [change for change in wished if change not in plans]:
        unfinished = {member.name for change in remaining for member in change.members}
        ready = [change for change in remaining if unfinished.isdisjoint(_prerequisites(change))]
        change, plan = _next_turn(run, sorted(ready or remaining[:1], key=_urgency), wished)
        plans[change] = plan
    run.rollback(mark)
    return plans


def _next_turn(run: DryRun, ready: Sequence[GroupChange], wished: Plans) -> tuple[GroupChange, UpdatePlan]:
    """Choose one of the `ready` changes and its plan, and carry it out in the dry run."""
    for change in ready:
        if not _competes(change, wished[change], bool(run.available)):
            return change, wished[change]
    for change in ready:
        plan = IN_BATCHES if wished[change].method == Method.SWITCH else wished[change]
        if _carry_out(run, change, plan):
            return change, plan
    for change in ready:
        for plan in _last_resorts(run, change, wished[change]):
            if _carry_out(run, change, plan):
                return change, plan
    change = ready[0]
    return change, replace(wished[change], unplaceable=f"no node has room for a new task of {change.name}")


def _last_resorts(run: DryRun, change: GroupChange, wished: UpdatePlan) -> Iterator[UpdatePlan]:
    """Yield the plans for a change that has no room for one more task, the best first."""
    overlap = _without_memory(IN_BATCHES if wished.method == Method.SWITCH else wished)
    only_lacks_memory = bool(run.available) and _fit(run, {change: overlap})
    why, key = "the nodes have no room for one more task", _KEY
    if only_lacks_memory:
        why, key = _memory_figures(run, change), ORDER_KEY
    if wished.method in (Method.SWITCH, Method.BATCHES) and change.name in change.release.options.may_stop_first:
        yield replace(stop_first(change, why, key), lacks_room=True)
    if only_lacks_memory:
        yield replace(overlap, why=why, key=wished.key if wished.method == Method.CANARY else key)


def _memory_figures(run: DryRun, change: GroupChange) -> str:
    """Return the figures of the task that fits worst, once the added replicas that fit have their nodes."""
    mark = run.mark
    for step in change.steps:
        if step.old is None and not run.lacks_memory(step.new):
            run.place(step.new)
    demands = [step.new for step in change.steps if step.old is not None]
    worst = max(demands, key=lambda demand: (run.lacks_memory(demand), demand.memory))
    needed = format_size(round(worst.memory * HEADROOM))
    available = format_size(run.most_available(worst))
    run.rollback(mark)
    return f"one more task needs about {needed} of memory, and no suitable node has more than {available} available"


def _prerequisites(change: GroupChange) -> set[str]:
    names = {name for member in change.members for name in (*member.after, *member.awaits)}
    return names - {member.name for member in change.members}


def _urgency(change: GroupChange) -> tuple[bool, int, int]:
    """Return a sort key. Large tasks need the free room before it is divided, and added tasks use it up."""
    adds_tasks = len(change.steps) > len(change.replaced) and not change.runs_once
    return adds_tasks, -change.requirements.nano_cpus, -change.requirements.memory_bytes


def _carry_out(run: DryRun, change: GroupChange, plan: UpdatePlan, keeps_old: bool = False) -> bool:
    """Apply the change to the dry run if it fits, and return whether it does."""
    mark = run.mark
    keeps_old = keeps_old or plan.method == Method.SWITCH
    for task in change.leftovers if keeps_old else (*change.leftovers, *change.surplus):
        if not (plan.keeps_standby and task in change.proved):
            run.remove(task)
    added = [step for step in change.steps if step.old is None]
    replacing = [step for step in change.steps if step.old is not None]
    waiting = [step for step in added if not _take_step(run, step, plan, keeps_old)]
    fits = all(_take_step(run, step, plan, keeps_old) for step in (*replacing, *waiting))
    if not fits or change.runs_once:
        run.rollback(mark)
    return fits


def _take_step(run: DryRun, step: Step, plan: UpdatePlan, keeps_old: bool) -> bool:
    new, old = step
    if old is not None and plan.method == Method.STOP_FIRST:
        run.remove(old)
        return run.place(new, old.node_id) is not None
    if plan.method == Method.SWITCH:
        new = new._replace(task=replace(new.task, is_on_trial=True))
    if old is not None and not plan.may_lack_memory and run.lacks_memory(new):
        return False
    if run.place(new) is None:
        return False
    if old is not None and not keeps_old:
        run.remove(old)
    return True


def _with_predecessors(run: DryRun, plans: Plans) -> Plans:
    """Let each competing change wait for the last one before it that gives room back."""
    found = dict(plans)
    last: tuple[str, ...] = ()
    for change, plan in _competing(run, plans).items():
        found[change] = replace(plan, follows=last)
        if change.replaced or change.surplus or (change.runs_once and change.before is not None):
            last = tuple(member.name for member in change.members)
    return found


def _with_task_limits(run: DryRun, plans: Plans, at_once: bool = False) -> Plans:
    """Carry the plans out in the dry run, and record how many tasks each has had on the nodes with little memory."""
    if not run.available:
        return plans
    found = dict(plans)
    for change, plan in _competing(run, plans).items():
        first = len(run.placements)
        if _carry_out(run, change, plan, keeps_old=at_once) and change.memory:
            limits = dict.fromkeys(run.available, 0)
            present = Counter(task.node_id for task in change.replaced)
            for node_id, copies, has_memory in run.placements[first:]:
                if plan.method == Method.STOP_FIRST and not has_memory:
                    copies = present[node_id]  # an added replica waits until the old tasks have ended
                if node_id in limits:
                    limits[node_id] = max(limits[node_id], copies)
            found[change] = replace(plan, task_limits=frozendict(limits))
    return found
