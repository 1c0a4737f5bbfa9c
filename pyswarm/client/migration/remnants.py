"""Finds what may still run of a stopped service.

The tasks are not enough. Swarm deletes a task of a service without replicas while its container is still stopping, and
managers of both kinds can reject a task whose container runs.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from pyswarm.client.migration.handover import Step
from pyswarm.client.migration.nodes import is_ready
from pyswarm.client.migration.state import ClusterState
from pyswarm.client.migration.tasks import is_live, is_wanted
from pyswarm.common import api


class Remnant(NamedTuple):
    node: str
    is_last: bool
    """Whether its container runs, and the cluster will not replace it."""


def tasks_of(cluster: ClusterState, name: str) -> list[api.Task]:
    """Return the service's tasks. If the service was removed, return the tasks of all removed services."""
    if name in cluster.services:
        return cluster.tasks_of(name)
    known = {service["ID"] for service in cluster.services.values()}
    return [task for task in cluster.tasks if task.get("ServiceID") and task["ServiceID"] not in known]


def remnants(
    cluster: ClusterState, step: Step, containers: Mapping[str, Sequence[api.SwarmContainer]]
) -> Iterator[Remnant]:
    """`containers` has each node's containers that have not ended, with `TaskID`, `Service` and `State`.

    Nodes that are down count only for a service that stops first.
    """
    tasks, ready = tasks_of(cluster, step.name), {node["ID"] for node in cluster.nodes if is_ready(node)}
    for task in filter(is_live, tasks):
        if step.stops_first or task.get("NodeID") in ready:
            yield Remnant(task.get("NodeID", ""), task["Status"]["State"] == "running" and not is_wanted(task))
    ended = {task["ID"] for task in tasks if not is_live(task)}
    for node, found in containers.items():
        for container in found:
            was_never_started = container["State"] == "created" and container["TaskID"] in ended
            if container["Service"] == step.name and not was_never_started:
                yield Remnant(node, container["State"] == "running")
