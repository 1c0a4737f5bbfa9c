"""Counts the tasks of a service, in Swarm or in pyswarm."""

from pyswarm.client.migration.nodes import is_ready
from pyswarm.client.migration.state import ClusterState
from pyswarm.client.progress.report import STATES
from pyswarm.common import api


def replicas_of(spec: api.ServiceSpec) -> int | None:
    """Return None for a global service and for a job."""
    return int(spec["Mode"]["Replicated"].get("Replicas", 1)) if "Replicated" in spec["Mode"] else None


def is_live(task: api.Task) -> bool:
    """Return whether the task's node has not reported its end."""
    return task["Status"]["State"] in STATES


def is_wanted(task: api.Task) -> bool:
    return is_live(task) and task["DesiredState"] in ("ready", "running")


def running_tasks(cluster: ClusterState, name: str) -> list[api.Task]:
    """Return the tasks that run, are healthy, and are not about to stop."""
    return [task for task in cluster.tasks_of(name) if is_wanted(task) and task["Status"]["State"] == "running"]


def wanted_count(cluster: ClusterState, name: str) -> int:
    """Return how many tasks must run. A global service needs at least one."""
    replicas = replicas_of(cluster.services[name]["Spec"])
    if replicas is not None:
        return replicas
    ready = {node["ID"] for node in cluster.nodes if is_ready(node)}
    return max(1, len(ready & {task.get("NodeID") for task in cluster.tasks_of(name) if is_wanted(task)}))
