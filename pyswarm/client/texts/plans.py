"""Texts for the plans of a release's services. This module does no I/O."""

from collections.abc import Iterator, Mapping

from core.settings.releases import REPLICAS_KEY, Method
from core.words import pluralize
from pyswarm.client.texts.smoke_tests import planned_tests
from pyswarm.common import api

Plans = Mapping[str, api.UpdatePlan]
"""By the names of the services, in the order of the release."""
MAY_BE_KILLED = "a new task may be killed for memory, which fails the release"


def plans_of(release: api.Release | None) -> Plans:
    services = release["Services"] if release else ()
    return {item["Name"]: item["Plan"] for item in services if "Plan" in item}


def plan_lines(release: api.Release | None) -> Iterator[str]:
    """Yield a line for each service whose tasks start again, like `shop_agent: batches, because it is global`."""
    if release is None:
        return
    for name, plan in plans_of(release).items():
        if "Method" in plan:
            line = f"{name}: {plan['Method']}, because {reason_for(plan)}"
            awaited = waits_of(release, plan)
            if awaited:
                line += f"; waits for {awaited}"
            yield line
        elif "Refilled" in plan:
            yield f"{name}: {reason_for(plan)}"
    yield from planned_tests(release)


def reason_for(plan: api.UpdatePlan) -> str:
    """Return why the plan has its method, with the key that changes this. Without one, say which replicas start."""
    if count := plan.get("Refilled"):
        return f"starts {count} {pluralize(count, 'replica')} that its restart policy has left off"
    if plan.get("Method") == Method.STOP_FIRST and plan.get("Key") == REPLICAS_KEY:
        return f"{plan['Why']} (two replicas or `order: start-first` give a switch)"
    return f"{plan['Why']} ({plan['Key']})" if "Key" in plan else plan.get("Why", "")


def waits_of(release: api.Release, plan: api.UpdatePlan) -> str:
    """Return what the update of a service waits for, as a list; empty if it begins at once."""
    awaited = [f"the backup of {backup['Volume']}" for backup in release.get("Backups", ())]
    awaited += plan.get("Awaits", ())
    awaited += [f"room from {name}" for name in plan.get("Follows", ()) if name not in awaited]
    if plan.get("Method") == Method.STOP_FIRST:
        awaited.append("its image before the stop")
    return ", ".join(awaited)
