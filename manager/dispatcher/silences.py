"""Ends the waits of tasks for nodes that are down, and the probation of nodes that have returned."""

from collections.abc import Sequence
from dataclasses import replace

from core.clock import SECOND
from core.model import Availability, Cluster, Node, Silence
from manager.rules.last_servers import has_extended_grace
from manager.rules.nodes import end_of_silence, is_silent
from manager.state.store import Event, Transaction, View
from manager.state.worklist import Timers

_RECONNECT_TIME = 10 * SECOND
"""A new leader ends no wait within this time (ns), because nodes could not return while there was no leader."""
_RECHECK = 5 * SECOND
_NEXT = {Silence.SHORT: Silence.LONG, Silence.LONG: Silence.NONE}


class Silences:
    """Implements `manager.state.controller_runner.Controller`. The other controllers follow `NodeStatus.silence`."""

    def __init__(self) -> None:
        self._timers: Timers[str] = Timers()
        self._earliest = 0

    def start(self, tx: Transaction, now: int) -> int | None:
        self._earliest = now + _RECONNECT_TIME
        for node in tx.nodes():
            self._check(tx, node.id, now)
        return self._timers.next

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        node_ids = self._timers.take_due(now)
        for event in events:
            if isinstance(event.object, Node):
                node_ids.append(event.object.id)
            elif isinstance(event.object, Cluster):  # it has the grace period
                node_ids += [node.id for node in tx.nodes() if node.status.silence]
        for node_id in node_ids:
            self._check(tx, node_id, now)
        return self._timers.next

    def _check(self, tx: Transaction, node_id: str, now: int) -> None:
        node = tx.node(node_id)
        if node is not None and node.status.probation_end:
            self._end_probation(tx, node, now)
            return
        if node is None or not node.status.silence:
            self._timers.clear(node_id)
            return
        if node.status.down_since > now:  # the previous leader's clock was ahead
            node = tx.change(node, status=replace(node.status, down_since=now))
        due = max(_end_of_wait(tx, node, now), self._earliest)
        if now < due:
            self._timers.set(node_id, due)
            return
        tx.change(node, status=replace(node.status, silence=_NEXT[node.status.silence]))
        self._check(tx, node_id, now)

    def _end_probation(self, tx: Transaction, node: Node, now: int) -> None:
        if now < node.status.probation_end:
            self._timers.set(node.id, node.status.probation_end)
        else:
            tx.change(node, status=replace(node.status, probation_end=0))


def _end_of_wait(view: View, node: Node, now: int) -> int:
    """Return when (ns) the node's present silence ends, or must be checked again."""
    if is_silent(node) and node.spec.availability is Availability.DRAIN:
        return now
    end = end_of_silence(view, node, node.status.silence)
    if end <= now and has_extended_grace(view, node):
        return now + _RECHECK
    return end
