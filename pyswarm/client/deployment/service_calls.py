"""The API calls that check, create and update services."""

import secrets
from collections.abc import Mapping, Sequence

from core.errors import UnknownOutcome
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.errors import ApiError
from pyswarm.client.failover import Effect
from pyswarm.client.hazards import check_change
from pyswarm.client.reads import Read
from pyswarm.common import api
from pyswarm.common.headers import COMPLETE_SPEC_HEADER, REQUEST_KEY_HEADER
from pyswarm.common.json_objects import content_of


def check_services(client: Client, specs: Sequence[api.ServiceSpec], reporter: Reporter) -> None:
    """Let a manager check the specs, and report its warnings. Raises InvalidArgument for an invalid spec."""
    for warning in client.ask(check_read(specs)).get("Warnings") or ():
        reporter.warn_once(f"WARNING: {warning}")


def check_read(specs: Sequence[api.ServiceSpec]) -> Read[api.Warnings]:
    """Return the request that checks the specs."""
    return Read("/pyswarm/services/check", body=specs)


def check_update(
    client: Client,
    current: api.Service,
    reporter: Reporter,
    rollback: bool = False,
    share_data: bool = False,
    left_data: Sequence[str] = (),
) -> None:
    """Report what `send_update` with the same arguments would do to data. A rollback may share data."""
    spec = current.get("PreviousSpec") if rollback else current["Spec"]
    if spec:
        proposal: api.Proposal = {"Services": [spec], "ShareData": share_data, "LeftData": left_data}
        proposal["Rollback"] = rollback
        check_change(client, proposal, reporter.warn_once)


def send_creation(client: Client, spec: api.ServiceSpec, headers: Mapping[str, str]) -> api.Created:
    """Create a service. After a lost response, the request's key lets the daemon return the same service."""
    headers = {**headers, REQUEST_KEY_HEADER: secrets.token_hex(16)}
    return client.post(ApiPath[api.Created]("/services/create"), spec, headers=headers, effect=Effect.GUARDED_CHANGE)


def send_update(
    client: Client,
    current: api.Service,
    reporter: Reporter,
    rollback: bool = False,
    headers: Mapping[str, str] | None = None,
) -> None:
    """Send an update of the service `current` to the daemon. Report the daemon's warnings.

    Raises ApiError, also if another client has updated the service since `current` was read. Raises UnknownOutcome
    if a response was lost, and the service's spec does not show that the update was made.
    """
    query = {"version": current["Version"]["Index"], **({"rollback": "previous"} if rollback else {})}
    headers = {**(headers or {}), COMPLETE_SPEC_HEADER: "1"}
    path = ApiPath[api.Warnings | None](f"/services/{current['ID']}/update")
    try:
        response = client.post(path, current["Spec"], query, headers, effect=Effect.GUARDED_CHANGE)
    except ApiError as error:
        if not (error.is_out_of_sequence and error.follows_unknown_outcome):
            raise
        _check_update_was_made(client, current, rollback)
        return
    for warning in (response or {}).get("Warnings") or ():
        reporter.warn_once(warning)


def _check_update_was_made(client: Client, sent: api.Service, rollback: bool) -> None:
    """Raise UnknownOutcome unless the service has the spec that the update should give it."""
    wanted = sent.get("PreviousSpec") if rollback else sent["Spec"]
    stored = client.get(path_to("/services", sent["ID"]), {"insertDefaults": False})["Spec"]
    if content_of(stored) != content_of(wanted):
        name = stored["Name"]
        raise UnknownOutcome(
            f"the response to the update of {name} was lost, and the service has changed meanwhile. The update may "
            f"have been made: check `pyswarm service history {name}` before you repeat it"
        )
