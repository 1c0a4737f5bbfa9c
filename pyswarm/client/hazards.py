"""Asks the managers what a change would do to data. Call this before the change. manager.hazards has the rules."""

from collections.abc import Callable, Sequence

from core.settings.releases import Action
from core.text import one_line
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.errors import fail_if
from pyswarm.client.reads import Read
from pyswarm.common import api

HAZARDS = ApiPath[list[api.Hazard]]("/pyswarm/hazards")


def hazards_of(client: Client, proposal: api.Proposal) -> list[api.Hazard]:
    return client.ask(hazards_read(proposal))


def hazards_read(proposal: api.Proposal) -> Read[list[api.Hazard]]:
    return Read(HAZARDS, body=proposal)


def check_change(client: Client, proposal: api.Proposal, warn: Callable[[str], None]) -> None:
    """Report the warnings about a change. Raise OperationFailed if the managers refuse it."""
    report(hazards_of(client, proposal), warn)


def check_leaving(client: Client, warn: Callable[[str], None]) -> None:
    """Report what it means for data if the daemon's node leaves its cluster."""
    report(client.get(ApiPath[list[api.Hazard]](f"{HAZARDS}/leave")), warn)


def report(hazards: Sequence[api.Hazard], warn: Callable[[str], None]) -> None:
    """Report the warnings, and raise OperationFailed with all refusals."""
    for hazard in hazards:
        if not hazard["Refusal"]:
            warn(f"WARNING: {one_line(hazard['Message'])}")
    fail_if([one_line(f"{hazard['Message']}. {hazard['Refusal']}") for hazard in hazards if hazard["Refusal"]])


def release_proposal(changed: Sequence[api.ReleasedService]) -> api.Proposal:
    """Return the proposal for the changed services in the dry run of a rollback, which may share data."""
    return {
        "Services": [item["Spec"] for item in changed if "Spec" in item],
        "Removed": [item["Name"] for item in changed if item["Action"] == Action.REMOVE],
        "Rollback": True,
    }
