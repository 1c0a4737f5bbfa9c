"""Reads services together with the statuses that the managers compute."""

from collections import defaultdict
from collections.abc import Mapping, Sequence

from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.errors import unless_not_found
from pyswarm.client.lookups import filters_for
from pyswarm.client.progress.older_daemons import status_from
from pyswarm.common import api


def with_statuses(
    client: Client, services: Sequence[api.Service], stack: str = ""
) -> dict[str, tuple[api.Service, api.ServiceStatus]]:
    """Return each service and its status, by name. `stack` is set if the services are all services of a stack."""
    ids = {"service": [service["ID"] for service in services]}
    query = {"filters": {"stack": [stack]} if stack else ids, "slots": True}
    if (
        listed := unless_not_found(lambda: client.get(ApiPath[list[api.ServiceStatus]]("/pyswarm/status"), query))
    ) is not None:
        statuses = {item["ServiceID"]: item for item in listed}
    else:
        statuses = _of_older_daemon(client, services, filters_for(stack) if stack else ids)
    return {item["Spec"]["Name"]: (item, statuses[item["ID"]]) for item in services if item["ID"] in statuses}


def _of_older_daemon(
    client: Client, services: Sequence[api.Service], filters: Mapping[str, object]
) -> dict[str, api.ServiceStatus]:
    tasks: dict[str, list[api.Task]] = defaultdict(list)
    for task in client.get("/tasks", {"filters": {**filters, "_up-to-date": ["true"]}}):
        tasks[task["ServiceID"]].append(task)
    nodes = client.get("/nodes")
    return {service["ID"]: status_from(service, tasks[service["ID"]], nodes) for service in services}
