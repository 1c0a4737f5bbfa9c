"""Gives each service of a release its plan."""

from collections.abc import Iterator
from dataclasses import replace

from core.model import Release, ReleasedService, ServiceMode
from core.model.releases import UpdatePlan
from core.settings.releases import Method
from manager.releases.plan.changes import GroupChange, main_name
from manager.releases.plan.methods import method_for
from manager.releases.plan.order import in_order
from manager.releases.plan.room import fitted
from manager.releases.restarts import left_off
from manager.rules.constraints import unmet_by_all
from manager.rules.nodes import name_of_node
from manager.rules.release_contents import index_of
from manager.rules.releases import changed_services, unpacked
from manager.rules.tasks import example_task
from manager.scheduler.dry_run import Demand, why_no_node
from manager.scheduler.memory import MemoryUse
from manager.state.store import View

_MAX_SWITCHES = 200
"""Each switch stores the old tasks of all others, and all switch in one transaction."""


def with_plans(view: View, release: Release, memory: MemoryUse) -> Release:
    """Return the release with a plan for each service that it changes or restarts, in an order that has room."""
    wanted = unpacked(release.specs).wanted
    names = dict.fromkeys(main_name(wanted[item.name]) for item in changed_services(release) if item.name in wanted)
    changes = [GroupChange(view, release, name, memory) for name in names if name in wanted]
    wished = {change: replace(method_for(change), unplaceable=why_unplaceable(change)) for change in changes}
    if sum(plan.method == Method.SWITCH for plan in wished.values()) > _MAX_SWITCHES:
        wished = {change: _without_switch(plan) for change, plan in wished.items()}
    plans: dict[str, UpdatePlan] = {}
    for change, plan in fitted(view, release, wished, memory).items():
        plans |= {member.name: _of_sidecar(change, plan) for member in change.members}
        plans[change.name] = plan
        for service in change.services:
            name = service.spec.name
            if name in plans and not plan.method:
                plans[name] = replace(plans[name], refilled=len(left_off(view, service)))
    release = replace(release, services=tuple(replace(item, plan=plans.get(item.name)) for item in release.services))
    return _in_order_of_turns(view, release) if any(plan.follows for plan in plans.values()) else release


def method_of(view: View, release: Release, member: ReleasedService) -> str:
    """Return the method for a service that is about to get its spec. Version 0.5.0 has stored no plans."""
    if member.plan is not None:
        return member.plan.method
    spec = unpacked(release.specs).wanted[member.name]
    if release.watch is None or main_name(spec) != member.name:
        return ""
    return method_for(GroupChange(view, release, member.name)).method


def _without_switch(plan: UpdatePlan) -> UpdatePlan:
    if plan.method != Method.SWITCH:
        return plan
    return replace(plan, method=Method.BATCHES, why=f"the release changes over {_MAX_SWITCHES} servers", key="")


def _of_sidecar(change: GroupChange, plan: UpdatePlan) -> UpdatePlan:
    why = f"it is a sidecar of {change.name}" if plan.method else ""
    return replace(plan, why=why, key="", unplaceable="", may_lack_memory=False, task_limits=frozendict())


def why_unplaceable(change: GroupChange) -> str:
    """Return why no node could run one of the new tasks, whatever room the others leave; empty if there is none."""
    view = change.view
    demands = {(step.new.requirements, step.new.node_id): step.new for step in change.steps}
    if change.service.spec.mode in (ServiceMode.GLOBAL, ServiceMode.GLOBAL_JOB):
        demands[change.requirements, ""] = Demand(example_task(change.service), change.requirements)
    for demand in demands.values():
        reason = why_no_node(view, demand)
        if not reason:
            continue
        if demand.node_id:
            reason = f"it needs {name_of_node(view, demand.node_id)}: {reason}"
        return "; ".join([f"no node could run a new task of {change.name}: {reason}", *_unmet_constraints(change)])
    return ""


def _unmet_constraints(change: GroupChange) -> Iterator[str]:
    nodes = list(change.view.nodes())
    for service in change.services:
        yield from (f"no node meets {text}" for text in unmet_by_all(service.spec.task.placement, nodes))


def _in_order_of_turns(view: View, release: Release) -> Release:
    """Return the release with each service after those that it follows."""
    own = index_of(release)
    kept = [member for member in release.services if member.name not in own.changed_names]
    changed = [replace(item, after=(*item.after, *item.plan.follows)) if item.plan else item for item in own.changed]
    members = in_order(view, changed, unpacked(release.specs).wanted, is_safe=True)
    return replace(release, services=(*members, *kept))
