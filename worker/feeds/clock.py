"""Follows the leader's steady clock, and reports this node's clocks. See `manager.dispatcher.clock_feed`."""

from core.clock import Clock, SteadyClock
from proto import dispatcher_pb2 as pb
from worker.feeds.follower import Outbox, Receivers


class ClockFollower:
    """Implements `Follower`."""

    def __init__(self, steady: SteadyClock, system: Clock) -> None:
        self._steady = steady
        self._system = system

    def open(self, outbox: Outbox) -> Receivers:
        return {"steady_time": self._steady.follow}

    def heartbeat(self) -> pb.Heartbeat:
        steady = self._steady.now() if self._steady.is_set else 0
        return pb.Heartbeat(system_time=self._system.now(), steady_time=steady)
