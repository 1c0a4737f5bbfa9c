"""The API calls that check and update services, with the host addresses of ports as the user has stated them."""

from collections.abc import Mapping, Sequence

from core.errors import FailedPrecondition
from core.host_addresses import SINCE
from pyswarm.client.connection import Client, Json
from pyswarm.client.deployment.reporter import Reporter


def check_host_addresses(client: Client, spec: Json) -> None:
    """Raise FailedPrecondition if the daemon would ignore a host address, and so open the port on all addresses."""
    addresses = [port["HostIP"] for port in _ports(spec) if port.get("HostIP")]
    if addresses and client.feature_level() < SINCE:
        raise FailedPrecondition(
            f"service {spec['Name']} has a port on {addresses[0]}, but the daemon at {client.host} runs a version of "
            "pyswarm that would open it on all addresses: update and restart the daemon"
        )


def _with_stated_addresses(spec: Json) -> Json:
    """Return the spec with the field `HostIP` in every port. In an update, a port without it keeps its address."""
    if not _ports(spec):
        return spec
    return {
        **spec,
        "EndpointSpec": {**spec["EndpointSpec"], "Ports": [{"HostIP": "", **port} for port in _ports(spec)]},
    }


def _ports(spec: Json) -> list[Json]:
    return (spec.get("EndpointSpec") or {}).get("Ports") or []


def check_services(client: Client, specs: Sequence[Json], reporter: Reporter) -> None:
    """Let a manager check the specs, and report its warnings. Raises InvalidArgument for an invalid spec."""
    response = client.post("/pyswarm/services/check", specs)  # daemons of earlier versions send no body
    for warning in (response or {}).get("Warnings") or ():
        reporter.warn_once(f"WARNING: {warning}")


def send_update(
    client: Client, current: Json, reporter: Reporter, rollback: bool = False, headers: Mapping[str, str] | None = None
) -> None:
    """Send an update of the service `current` to the daemon. Report the daemon's warnings.

    Raises ApiError, also if another client has updated the service since `current` was read.
    """
    query = {"version": current["Version"]["Index"], **({"rollback": "previous"} if rollback else {})}
    check_host_addresses(client, current["Spec"])
    response = client.post(f"/services/{current['ID']}/update", _with_stated_addresses(current["Spec"]), query, headers)
    for warning in (response or {}).get("Warnings") or ():
        reporter.warn_once(warning)
