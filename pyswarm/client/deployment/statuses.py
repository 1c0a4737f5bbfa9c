"""Reads services together with the statuses that the managers compute."""

from collections.abc import Sequence

from pyswarm.client.connection import ApiPath, Client
from pyswarm.common import api


def with_statuses(
    client: Client, services: Sequence[api.Service], stack: str = ""
) -> dict[str, tuple[api.Service, api.ServiceStatus]]:
    """Return each service and its status, by name. `stack` is set if the services are all services of a stack."""
    ids = {"service": [service["ID"] for service in services]}
    query = {"filters": {"stack": [stack]} if stack else ids, "slots": True}
    listed = client.get(ApiPath[list[api.ServiceStatus]]("/pyswarm/status"), query)
    statuses = {item["ServiceID"]: item for item in listed}
    return {item["Spec"]["Name"]: (item, statuses[item["ID"]]) for item in services if item["ID"] in statuses}
