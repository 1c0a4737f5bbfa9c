"""Gives the autoscaler of a `SmallCluster` the reports that nodes would send."""

from collections.abc import Callable, Iterable

from core.model import Task, TaskState
from manager.workloads.autoscaler.readings import PERIOD, NodeReport, TaskLoad
from tests.support.memory.small_cluster import SmallCluster


def report_usage(cluster: SmallCluster, node_ids: Iterable[str], load_of: Callable[[Task], TaskLoad]) -> None:
    """Report the load of these nodes' running tasks in the last period."""
    for node_id in node_ids:
        tasks = (task for task in cluster.store.tasks_of_node(node_id) if task.status.state is TaskState.RUNNING)
        loads = {task.id: load_of(task) for task in tasks}
        cluster.readings.reports[node_id] = NodeReport(cluster.now - PERIOD, cluster.now, loads)
