"""Tells time limits about tasks whose images arrive slowly."""

from collections.abc import Iterable

from core.model import Task


def last_fetch(tasks: Iterable[Task]) -> int:
    """Return when (ns) a node last reported that the images of one of the tasks were arriving; 0 if never."""
    return max((_fetched_at(task) for task in tasks if task.status.fetched_at), default=0)


def _fetched_at(task: Task) -> int:
    """Return `TaskStatus.fetched_at` in the cluster's time. The node's clock may be wrong."""
    age = max(0, task.status.timestamp - task.status.fetched_at)
    return task.meta.updated_at - age
