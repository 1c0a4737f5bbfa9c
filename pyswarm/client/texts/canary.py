"""Texts about a canary update."""

from collections.abc import Iterator

from core.settings.canary import valid_canary
from core.settings.routes import valid_routes
from core.units import format_duration
from pyswarm.common import api


def progress_of(canary: api.Canary) -> str:
    """Return the step and its counts in one short line. `canary` is the field `Canary` of a service."""
    step = f"canary {canary['Step']}/{len(canary['Steps'])}"
    if "StepStartedAt" not in canary:
        return f"{step}: starting new tasks"
    if not canary["Share"]:
        return f"{step} at 0%: new tasks run without requests"
    old = f" (old: {canary['OldErrors']} of {canary['OldRequests']})" if canary["OldRequests"] else ""
    aborts = f"; clients aborted {canary['Aborts']} (old: {canary['OldAborts']})" if canary["Aborts"] else ""
    return f"{step} at {canary['Share']}%: {canary['Errors']} of {canary['Requests']} requests failed{old}{aborts}"


def planned_steps(current: api.ServiceSpec, desired: api.ServiceSpec) -> Iterator[str]:
    """Yield a line with the steps in which new tasks would replace those of the spec `current`, if there are steps."""
    settings = valid_canary(desired.get("Labels") or {})
    if settings is not None and valid_routes(current.get("Labels") or {}):
        shares = ", then ".join(f"{share}%" for share in settings.steps)
        end = "; the last step waits for `pyswarm service promote`" if settings.is_manual else ""
        yield f"as a canary: {shares} of the requests, for at least {format_duration(settings.interval)} each{end}"
