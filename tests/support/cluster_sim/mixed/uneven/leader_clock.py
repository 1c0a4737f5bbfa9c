"""Runs the product's keeping of the cluster's time in one term, on the machines' clocks."""

from dataclasses import replace
from functools import partial

from core.clock import SECOND
from manager.dispatcher.clock_feed import ClockFeed
from manager.dispatcher.feed import ChangeNode
from manager.dispatcher.nodes import update
from manager.rules.cluster_time import cluster_time
from manager.server.timekeeping import Timekeeper
from tests.support.cluster_sim.networks import SimClock
from tests.support.fakes.feeds import term_without_writes
from tests.support.memory.small_cluster import Writer
from worker.feeds.clock import ClockFollower
lazy from tests.support.cluster_sim.mixed.uneven.agent import UnevenAgent
lazy from tests.support.cluster_sim.mixed.uneven.world import UnevenWorld

_PERIOD = 2 * SECOND
"""The time between two checks of the leader's clock, and between two heartbeats with a node's clocks."""


class _Session:
    def __init__(self, agent: UnevenAgent) -> None:
        self.node_id = agent.id
        self._agent = agent

    def send(self, feed: ClockFeed) -> None:
        for message in feed.next(self):
            with self._agent.machine.as_host():
                self._agent.steady_clock.follow(message.steady_time)


class LeaderClock:
    def __init__(self, world: UnevenWorld, leader: UnevenAgent) -> None:
        self._world = world
        self._leader = leader
        self._steady = steady = leader.steady_clock
        self._keeper = Timekeeper()
        with leader.machine.as_host():
            steady.set(
                self._keeper.take_over(world.view, steady.now() if steady.is_set else None, leader.system_time())
            )
            self.steady_error = steady.now() - world.now
            """By how much (ns) the steady clock is ahead of the true time."""
        steady.is_leading = True

    def begin(self) -> None:
        """Call this before the controllers run."""
        world, clock = self._world, SimClock(self._world)
        term = term_without_writes(world.view, clock, clock.call_later, world.sessions)
        self._feed = ClockFeed(replace(term, update_node=self._update_node))
        self._show_time()
        self._tick()

    def close(self) -> None:
        self._steady.is_leading = False

    def _tick(self) -> None:
        world = self._world
        if world.leader_clock is not self:
            return
        world.after(_PERIOD, self._tick)
        self._follow_system_clock()
        for agent in list(world.sessions.values()):
            with agent.machine.as_host():
                heartbeat = ClockFollower(agent.steady_clock, agent.machine).heartbeat()
            self._feed.receivers["heartbeat"](_Session(agent), heartbeat)

    def _follow_system_clock(self) -> None:
        world, steady, wall = self._world, self._world.steady_time(), self._leader.system_time()
        if not self._keeper.is_due(world.view, steady, wall):
            return
        before = world.cluster.now
        world.cluster.write(partial(self._keeper.record, steady=steady, wall=wall), Writer.MANAGERS)
        self._show_time()
        if step := world.cluster.now - before:
            world.story.tell(f"the cluster's time steps by {round(step / SECOND):+} s")
            world.cluster.lead()

    def _show_time(self) -> None:
        self._world.set_leaders_time(cluster_time(self._world.view, self._world.steady_time()))

    def _update_node(self, node_id: str, topic: str, change: ChangeNode) -> None:
        self._world.cluster.write(lambda tx: update(tx, node_id, partial(change, tx)), Writer.AGENTS)
