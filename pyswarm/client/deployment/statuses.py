"""Reads services together with the statuses that the managers compute."""

from collections import defaultdict
from collections.abc import Sequence

from pyswarm.client.connection import Client, Json
from pyswarm.client.errors import unless_not_found
from pyswarm.client.lookups import filters_for
from pyswarm.client.progress.older_daemons import status_from


def with_statuses(client: Client, services: Sequence[Json], stack: str = "") -> dict[str, tuple[Json, Json]]:
    """Return each service and its status, by name. `stack` is set if the services are all services of a stack."""
    ids = {"service": [service["ID"] for service in services]}
    query = {"filters": {"stack": [stack]} if stack else ids, "slots": True}
    if (listed := unless_not_found(client.get, "/pyswarm/status", query)) is not None:
        statuses = {item["ServiceID"]: item for item in listed}
    else:
        statuses = _of_older_daemon(client, services, filters_for(stack) if stack else ids)
    return {item["Spec"]["Name"]: (item, statuses[item["ID"]]) for item in services if item["ID"] in statuses}


def _of_older_daemon(client: Client, services: Sequence[Json], filters: Json) -> dict[str, Json]:
    tasks: dict[str, list[Json]] = defaultdict(list)
    for task in client.get("/tasks", {"filters": {**filters, "_up-to-date": ["true"]}}):
        tasks[task["ServiceID"]].append(task)
    nodes = client.get("/nodes")
    return {service["ID"]: status_from(service, tasks[service["ID"]], nodes) for service in services}
