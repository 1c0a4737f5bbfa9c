"""Counts the recent task failures of each service on each node. Nodes with many failures are used last."""

from collections.abc import Collection

from core.clock import SECOND
from core.limits import MAX_FAILURES

FAILURE_WINDOW = 300 * SECOND
"""A node with MAX_FAILURES failures within this time (ns) counts as faulty for the service."""

_NONE: tuple[int, dict[str, list[int]]] = (-1, {})


class Failures:
    """The last failures of each service on each node.

    Once a task with a newer spec version has failed, the service's failures with older versions no longer count.
    """

    def __init__(self) -> None:
        self._times: dict[str, tuple[int, dict[str, list[int]]]] = {}

    def note(self, service_id: str, spec_version: int, node_id: str, time: int, is_node_fault: bool) -> None:
        """Record that a task has failed at `time` (ns). If the node may be the cause, it is faulty at once."""
        version, nodes = self._times.get(service_id, (spec_version, {}))
        if spec_version < version:
            return
        if spec_version > version:
            nodes = {}
        self._times[service_id] = spec_version, nodes
        weight = MAX_FAILURES if is_node_fault else 1
        known = nodes.get(node_id, ())
        nodes[node_id] = sorted([*known, *[time] * weight])[-MAX_FAILURES:]  # a new leader reads tasks in any order

    def forget(self, service_id: str) -> None:
        self._times.pop(service_id, None)

    def faulty_nodes(self, service_id: str, spec_version: int, now: int) -> Collection[str]:
        """Return the ids of nodes on which many of the service's tasks have failed recently."""
        version, nodes = self._times.get(service_id, _NONE)
        if version != spec_version:
            return ()
        return [
            node_id
            for node_id, times in nodes.items()
            if len(times) == MAX_FAILURES and now - times[0] < FAILURE_WINDOW
        ]
