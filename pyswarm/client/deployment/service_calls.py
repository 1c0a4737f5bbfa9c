"""Makes sure that the daemon applies the host addresses of published ports as the user has stated them."""

from core.errors import FailedPrecondition
from core.host_addresses import SINCE
from pyswarm.client.connection import Client, Json


def check_host_addresses(client: Client, spec: Json) -> None:
    """Raise FailedPrecondition if the daemon would ignore a host address, and so open the port on all addresses."""
    addresses = [port["HostIP"] for port in _ports(spec) if port.get("HostIP")]
    if addresses and client.feature_level() < SINCE:
        raise FailedPrecondition(
            f"service {spec['Name']} has a port on {addresses[0]}, but the daemon at {client.host} runs a version of "
            "pyswarm that would open it on all addresses: update and restart the daemon"
        )


def with_stated_addresses(spec: Json) -> Json:
    """Return the spec with the field `HostIP` in every port. In an update, a port without it keeps its address."""
    if not _ports(spec):
        return spec
    return {
        **spec,
        "EndpointSpec": {**spec["EndpointSpec"], "Ports": [{"HostIP": "", **port} for port in _ports(spec)]},
    }


def _ports(spec: Json) -> list[Json]:
    return (spec.get("EndpointSpec") or {}).get("Ports") or []
