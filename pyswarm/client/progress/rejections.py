"""Detects that no node can run a service. This module does no I/O."""

from collections.abc import Sequence

from core.limits import MAX_FAILURES
from pyswarm.client.connection import Json
from pyswarm.client.formatting import seconds_of

_MIN_SECONDS = 30
"""The minimum time from the first to the last rejected task. Rejections within a shorter time can have a brief cause,
such as a restart of the registry."""


class Rejections:
    """The tasks that nodes have rejected since the first poll. A node rejects a task if, for example, the node
    cannot get the image.

    The scheduler gives tasks to a node with MAX_FAILURES recent failures only if no other node is left. So if such a
    node rejects one more task, all nodes have been tried.
    """

    def __init__(self) -> None:
        self._earlier: set[str] | None = None
        """The IDs of tasks that were rejected before the first poll. These tasks are ignored, because the user may
        have removed the cause since."""
        self._by_node: dict[str, dict[str, Json]] = {}

    def error(self, tasks: Sequence[Json]) -> str:
        """Return an error if all nodes have been tried, else an empty string.

        `tasks` are the service's tasks with the current spec.
        """
        rejected = [task for task in tasks if task["Status"]["State"] == "rejected"]
        if self._earlier is None:
            self._earlier = {task["ID"] for task in rejected}
        for task in rejected:
            if task["ID"] not in self._earlier:
                self._by_node.setdefault(task["NodeID"], {}).setdefault(task["ID"], task)
        for found in self._by_node.values():
            last = max(found.values(), key=lambda task: seconds_of(task["CreatedAt"]))
            created = seconds_of(last["CreatedAt"])
            before = [end for task in found.values() if (end := seconds_of(task["UpdatedAt"])) <= created]
            if len(before) >= MAX_FAILURES and created - min(before) >= _MIN_SECONDS:
                return f"no node can run its tasks: {last['Status'].get('Err', '')}"
        return ""
