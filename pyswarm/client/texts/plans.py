"""Texts for the plans of a release's services. This module does no I/O."""

from collections.abc import Iterator, Mapping

from core.known_software import NOT_HTTP
from core.settings import ready
from core.settings.releases import Method
from core.settings.routes import valid_routes
from core.words import pluralize, shortened
from pyswarm.common import api

Plans = Mapping[str, api.UpdatePlan]
"""By the names of the services, in the order of the release."""
MAY_BE_KILLED = "a new task may be killed for memory, which fails the release"
BOTH_RUN = "old and new tasks run at the same time: if they must not, as with a scheduler, write `order: stop-first`"
_HTTP_PORTS = frozenset({80, 8000, 8080})


def plans_of(release: api.Release | None) -> Plans:
    services = release["Services"] if release else ()
    return {item["Name"]: item["Plan"] for item in services if "Plan" in item}


def plan_lines(release: api.Release | None) -> Iterator[str]:
    """Yield a line for each service whose tasks start again, like `shop_agent: batches, because it is global`."""
    if release is None:
        return
    advised = _advised(release)
    for name, plan in plans_of(release).items():
        if "Method" in plan:
            line = f"{name}: {plan['Method']}, because {reason_for(plan)}"
            awaited = waits_of(release, plan)
            if awaited:
                line += f"; waits for {awaited}"
            needs_advice = plan["Method"] in (Method.SWITCH, Method.BATCHES) and name not in advised
            yield f"{line}; {BOTH_RUN}" if needs_advice else line
        elif "Refilled" in plan:
            yield f"{name}: {reason_for(plan)}"


def request_notes(release: api.Release | None, specs: Mapping[str, api.ServiceSpec]) -> Iterator[str]:
    """Yield a note for each server without a route whose old task may get the readiness check's HTTP request."""
    if release is None:
        return
    advised = _advised(release)
    for name, plan in plans_of(release).items():
        if runs_twice(plan) and name not in advised and (ports := _asked_ports(specs[name])):
            yield (
                f"note: a running task of {name} may get `HEAD /` on {ports}, to find out whether it speaks HTTP. If "
                "that could crash it, add a health check"
            )


def _asked_ports(spec: api.ServiceSpec) -> str:
    """Return a phrase for the ports; empty if none is asked, or all expect HTTP."""
    named = ready.valid_settings(spec["Labels"]).ports
    test = (spec["TaskTemplate"]["ContainerSpec"].get("Healthcheck") or {}).get("Test")
    if named is None or valid_routes(spec["Labels"]) or (test and test != ["NONE"]):
        return ""
    if not named:
        return "its open ports"
    ports = sorted(named - NOT_HTTP - _HTTP_PORTS)
    return f"{pluralize(len(ports), 'port')} {shortened(', '.join(map(str, ports)), 60)}" if ports else ""


def _advised(release: api.Release) -> set[str]:
    """Return the names of the services whose last update has had the same advice."""
    return {item["Name"] for item in release["Services"] if item.get("RepeatsPlan")}


def runs_twice(plan: api.UpdatePlan) -> bool:
    return plan.get("Method") in (Method.SWITCH, Method.BATCHES, Method.CANARY)


def reason_for(plan: api.UpdatePlan) -> str:
    """Return why the plan has its method, with the key that changes this. Without one, say which replicas start."""
    if count := plan.get("Refilled"):
        return f"starts {count} {pluralize(count, 'replica')} that its restart policy has left off"
    return f"{plan['Why']} ({plan['Key']})" if "Key" in plan else plan.get("Why", "")


def waits_of(release: api.Release, plan: api.UpdatePlan) -> str:
    """Return what the update of a service waits for, as a list; empty if it begins at once."""
    awaited = [f"the backup of {backup['Volume']}" for backup in release.get("Backups", ())]
    awaited += plan.get("Awaits", ())
    awaited += [f"room from {name}" for name in plan.get("Follows", ()) if name not in awaited]
    if plan.get("Method") == Method.STOP_FIRST:
        awaited.append("its image before the stop")
    return ", ".join(awaited)
