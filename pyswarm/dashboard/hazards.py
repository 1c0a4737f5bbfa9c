"""Asks the managers what a change from the dashboard would do to data."""

from dataclasses import replace

from core.errors import PyswarmError
from pyswarm.client.connection import ApiPath, path_to
from pyswarm.client.errors import reason_in
from pyswarm.client.hazards import HAZARDS, release_proposal
from pyswarm.client.texts.releases import changed_services
from pyswarm.common import api
from pyswarm.dashboard.daemon import Daemon
from pyswarm.dashboard.plans import Plan, Rollback


async def judged(daemon: Daemon, plan: Plan) -> Plan:
    """Return the plan with its hazards, or with the reason why they are unknown."""
    try:
        proposal = await _proposal_of(daemon, plan.rollback) if plan.rollback else plan.proposal
        if proposal is None:
            return plan
        return plan.with_hazards(await daemon.call("POST", HAZARDS, proposal))
    except PyswarmError as error:
        return replace(plan, notes=[f"It was not checked what happens to data: {reason_in(error)}", *plan.notes])


async def _proposal_of(daemon: Daemon, rollback: Rollback) -> api.Proposal:
    path = ApiPath[api.ReleaseResult](f"{path_to('/pyswarm/stacks', rollback.stack)}/rollback?dryRun=1")
    tried = await daemon.call("POST", path, {"To": rollback.number})
    return release_proposal(changed_services(tried.get("Release")))
