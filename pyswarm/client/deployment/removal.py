"""Removes a stack, or some of its objects."""

import time
from collections import Counter
from collections.abc import Mapping, Sequence

from core.settings.one_offs import OF_STACK
from core.words import pluralize
from pyswarm.client.connection import Client, path_to
from pyswarm.client.deployment.explanations import ttl_notes
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.environments import stored_variables
from pyswarm.client.errors import NOT_FOUND, ApiError, unless_not_found
from pyswarm.client.failover import Effect
from pyswarm.client.hazards import check_change
from pyswarm.client.lookups import Supporting, name_of, objects_of, require_own
from pyswarm.client.paths import folders_used_by
from pyswarm.client.retry import INTERVAL, across_restarts
from pyswarm.client.texts.volumes import kept_volumes
from pyswarm.client.volumes import VOLUMES, own_volumes, volumes_of_stack
from pyswarm.client.workloads import main_of
from pyswarm.common import api

SUPPORTING_COLLECTIONS: Sequence[Supporting] = ("secrets", "configs", "networks")
"""In the order of their removal."""


def remove_stack(
    client: Client, stack: str, reporter: Reporter, wait: bool = True, with_volumes: bool = False
) -> list[str]:
    """Remove the stack's objects, and return the errors. With `wait`, wait until its tasks end.

    Its volumes are deleted only `with_volumes`, which needs `wait`.
    """
    require_own(client, stack, intent="remove")
    services = objects_of(client, "services", stack)
    others = {collection: objects_of(client, collection, stack) for collection in SUPPORTING_COLLECTIONS}
    services += client.get("/services", _one_offs_of(stack))
    volumes = volumes_of_stack(client, stack, services) if services or with_volumes or any(others.values()) else []
    own = own_volumes(stack, services, volumes) if with_volumes else []
    if not (services or own or any(others.values())):
        reporter.warn(f"Nothing found in stack: {stack}")
        return []
    proposal: api.Proposal = {
        "Removed": [service["ID"] for service in services],
        "Volumes": [{"Name": name, "Action": "remove"} for name in own],
    }
    check_change(client, proposal, reporter.warn_once)
    has_variables = bool(stored_variables(client, stack))
    folders = folders_used_by(client, services)
    errors = remove_objects(client, "services", services, reporter)
    for collection, items in others.items():
        errors += remove_objects(client, collection, items, reporter)
    if errors:
        errors.append(f"failed to remove some resources from stack: {stack}")
    elif wait:
        _wait_for_tasks(client, stack, reporter)
        errors += filter(None, [_delete_volume(client, name, reporter) for name in own])
        volumes = [volume for volume in volumes if volume["Name"] not in own]
    for line in (*kept_volumes(volumes), *(ttl_notes(client, stack) if volumes and not with_volumes else ())):
        reporter.warn(line)
    for folder in folders:
        reporter.warn(f"Folder {folder['Path']} stays on {folder['Hostname']}, and the next deployment uses it there")
    if has_variables:
        reporter.warn(f"The stored variables stay. To delete them: pyswarm env unset --all --stack {stack}")
    return errors


def remove_objects(
    client: Client, collection: str, items: Sequence[api.Service | api.Secret | api.Network], reporter: Reporter
) -> list[str]:
    """Remove services, secrets, configs or networks in the order of their names, and return the errors.

    Sidecars come last, because their main services may need them until they have stopped.
    """
    noun = collection.removesuffix("s")
    names = {name_of(item): item["ID"] if "ID" in item else item["Id"] for item in items}
    errors = []
    sidecars = {
        name_of(item)
        for item in items
        if collection == "services" and "Spec" in item and main_of({"Labels": item["Spec"].get("Labels") or {}})
    }
    for name in sorted(names, key=lambda name: (name in sidecars, name)):
        reporter.info(f"Removing {noun} {name}")
        try:
            client.delete(f"/{collection}/{names[name]}", effect=Effect.GUARDED_CHANGE)
        except ApiError as error:
            if not (error.status == NOT_FOUND and error.follows_unknown_outcome):
                errors.append(f"Failed to remove {noun}: {error.message}")
    return errors


def _delete_volume(client: Client, name: str, reporter: Reporter) -> str:
    """Delete a volume, and wait until its nodes have done so. Return the error, if any."""
    reporter.info(f"Removing volume {name}")
    path, advice = path_to(VOLUMES, name), "The removal continues in the cluster. Check it with `pyswarm volume ls`."
    try:
        unless_not_found(lambda: client.delete(path))
    except ApiError as error:
        return f"Failed to remove volume {name}; repeat this with `pyswarm volume rm {name}`: {error.message}"
    while volume := across_restarts(lambda: unless_not_found(lambda: client.get(path)), advice, reporter.warn):
        if not volume["Removing"]:
            return volume["RemovalError"] and f"Failed to remove volume {name}: {volume['RemovalError']}"
        time.sleep(INTERVAL)
    return ""


def _wait_for_tasks(client: Client, stack: str, reporter: Reporter) -> None:
    """Wait until the managers have deleted all tasks. They delete a task after its container has stopped.

    Stop waiting if all remaining tasks are on nodes that are down, and report these nodes. Their containers cannot be
    checked.
    """
    advice = "The stack is removed. Its last containers may still be stopping: see `pyswarm node ps NODE`."
    while tasks := across_restarts(lambda: _tasks_of(client, stack), advice, reporter.warn):
        left = left_on_lost_nodes(tasks, across_restarts(lambda: client.get("/nodes"), advice, reporter.warn))
        for host, number in left.items():
            count = f"{number} {pluralize(number, 'container')}"
            reporter.warn(f"{host} is down: {count} may still run there until the node is back")
        if left:
            return
        time.sleep(INTERVAL)


def _tasks_of(client: Client, stack: str) -> list[api.Task]:
    return [*objects_of(client, "tasks", stack), *client.get("/tasks", _one_offs_of(stack))]


def _one_offs_of(stack: str) -> Mapping[str, object]:
    """Return the query for the services or tasks of `stack run`, which lack the stack's label."""
    return {"filters": {"label": {f"{OF_STACK}={stack}": True}}}


def left_on_lost_nodes(tasks: Sequence[api.Task], nodes: Sequence[api.Node]) -> Mapping[str, int]:
    """Return the number of tasks on each host if all these hosts are down, else an empty mapping."""
    down = {node["ID"]: node["Description"]["Hostname"] for node in nodes if node["Status"]["State"] == "down"}
    hosts = [down.get(task.get("NodeID", "")) for task in tasks]
    return Counter(host for host in hosts if host) if all(hosts) else {}
