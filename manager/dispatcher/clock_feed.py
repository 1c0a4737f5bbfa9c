"""Hands the leader's steady clock to the nodes, and compares their system clocks with the cluster's time.

Each heartbeat has both clocks of the node. If the steady one is right, the heartbeat was not delayed, so the other one
can be compared. Otherwise the leader sends its steady clock again. So nodes with right clocks cost no message or write.
"""

from collections.abc import Sequence
from dataclasses import replace
from weakref import WeakSet

from core.clock import SECOND
from manager.dispatcher.feed import Feed, Session, Term
from manager.rules.cluster_time import cluster_time
from proto import dispatcher_pb2 as pb

LONGEST_DELAY = SECOND
"""The most time (ns) that the leader's time and a heartbeat may together be under way."""
TOLERANCE = 5 * SECOND
"""A smaller difference (ns) between two clocks is not stored."""


class ClockFeed(Feed):
    def __init__(self, term: Term) -> None:
        super().__init__(term)
        self.receivers = {"heartbeat": self._receive}
        self._unset: WeakSet[Session] = WeakSet()

    def next(self, session: Session) -> Sequence[pb.DispatcherMessage]:
        if session not in self._unset:
            return ()
        self._unset.remove(session)
        return (pb.DispatcherMessage(steady_time=self.term.clock.now()),)

    def _receive(self, session: Session, heartbeat: pb.Heartbeat) -> None:
        if not heartbeat.system_time:  # the agent was built without a steady clock
            return
        steady = self.term.clock.now()
        if abs(steady - heartbeat.steady_time) > LONGEST_DELAY:
            self._unset.add(session)
            session.send(self)
        else:
            self._record(session.node_id, heartbeat.system_time - cluster_time(self.term.store, steady))

    def _record(self, node_id: str, measured: int) -> None:
        node = self.term.store.node(node_id)
        if node is None:
            return
        difference = to_store(node.clock_difference, measured)
        if difference != node.clock_difference:
            self.term.update_node(node_id, "clock", lambda _, stored: replace(stored, clock_difference=difference))


def to_store(stored: int, measured: int) -> int:
    """Return the difference to store. It stays while the measurements vary only by their delays."""
    if abs(measured) <= (TOLERANCE - 2 * LONGEST_DELAY if stored else TOLERANCE):
        return 0
    return stored if abs(measured - stored) < TOLERANCE else measured
