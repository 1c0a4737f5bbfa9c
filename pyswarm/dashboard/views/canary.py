"""The step of a canary update."""

from pyswarm.common import api
from pyswarm.dashboard.views.parts import View


def step_text(canary: api.Canary) -> str:
    return f"canary {canary['Step']}/{len(canary['Steps'])}, {canary['Share']}%"


def errors_text(canary: api.Canary) -> str:
    """Return how the new and the old tasks have responded in the present step."""
    new, old = (
        f"{canary['Errors']:,} of {canary['Requests']:,}",
        f"{canary['OldErrors']:,} of {canary['OldRequests']:,}",
    )
    return f"In this step, {new} requests to new tasks have failed, and {old} to old tasks."


def canary_parts(service: api.Service) -> list[View]:
    """Return a text about the service's canary, if it has one."""
    if not (canary := service.get("Canary")):
        return []
    message = (service.get("UpdateStatus") or {}).get("Message", "")
    return [{"kind": "text", "text": f"{message[:1].upper()}{message[1:]}. {errors_text(canary)}"}]
