"""The leader hands out its steady clock, and finds nodes whose system clocks differ from its own."""

from dataclasses import replace

import pytest

from core.clock import SECOND, SteadyClock
from manager.diagnosis.clocks import of_clocks
from manager.dispatcher.clock_feed import ClockFeed
from manager.dispatcher.nodes import update
from tests.support.fakes.clock import ManualClock
from tests.support.fakes.feeds import CountingSession, term_without_writes
from tests.support.memory.clock_steps import step_clock
from tests.support.memory.small_cluster import SmallCluster
from worker.feeds.clock import ClockFollower


class Agent:
    """A node whose system clock is `error` seconds ahead of the leader's first one."""

    def __init__(self, leader: Leader, node_id: str, error: float = 0) -> None:
        self.leader = leader
        self.error = error
        self.session = CountingSession(node_id)
        self.steady = SteadyClock()
        self._follower = ClockFollower(self.steady, self)

    def now(self) -> int:
        return self.leader.steady.now() + int(self.error * SECOND)

    def beat(self, delay: float = 0, response_delay: float = 0) -> None:
        """Send a heartbeat, and take the response. The delays are in seconds."""
        heartbeat = self._follower.heartbeat()
        self.leader.wait(delay)
        self.leader.feed.receivers["heartbeat"](self.session, heartbeat)
        responses = self.leader.feed.next(self.session)
        self.leader.wait(response_delay)
        for response in responses:
            self._follower.open(None)["steady_time"](response.steady_time)
        self.leader.wait(5)


class Leader:
    def __init__(self, *errors: float) -> None:
        self.cluster = SmallCluster(nodes=len(errors))
        self.steady = ManualClock(self.cluster.now)
        term = term_without_writes(self.cluster.store, self.steady, None, {})
        self.feed = ClockFeed(replace(term, update_node=self._update))
        self.agents = [Agent(self, f"node-{number}", error) for number, error in enumerate(errors)]
        self.writes = 0

    def _update(self, node_id: str, topic: str, change) -> None:
        self.writes += 1
        self.cluster.write(lambda tx: update(tx, node_id, lambda node: change(tx, node)))

    def wait(self, seconds: float) -> None:
        self.steady.advance(int(seconds * SECOND))
        self.cluster.now += int(seconds * SECOND)

    def findings(self) -> list[str]:
        for agent in self.agents * 2:
            agent.beat()
        return [f"{item.subject.name}: {item.message}" for item in of_clocks(self.cluster.store)]


@pytest.fixture
def new_leader(monkeypatch: pytest.MonkeyPatch):
    def new(*errors: float) -> Leader:
        leader = Leader(*errors)
        monkeypatch.setattr("core.clock.time", _Time(leader.steady))
        return leader

    return new


class _Time:
    """Lets the nodes' monotonic clocks follow simulated time."""

    def __init__(self, clock: ManualClock) -> None:
        self.monotonic_ns = self.time_ns = clock.now


def test_node_with_a_right_clock_costs_one_message_and_no_write(new_leader):
    leader = new_leader(0, 4)
    for _ in range(10):
        assert leader.findings() == []
    assert ([agent.session.wakes for agent in leader.agents], leader.writes) == ([1, 1], 0)
    assert leader.agents[0].steady.now() == leader.steady.now()


@pytest.mark.parametrize(("error", "text"), [(9, "9s ahead of"), (-2400, "40 minutes behind")])
def test_wrong_clock_is_written_once_and_is_a_finding_until_it_is_corrected(new_leader, error: int, text: str):
    leader = new_leader(0, error)
    assert leader.findings() == [f"host-node-1: its clock is {text} the leader's"]
    for delay in (0.1, 0.9, 0, 0.5):
        leader.agents[1].beat(delay)
    assert leader.writes == 1
    leader.agents[1].error = 0
    assert leader.findings() == []


@pytest.mark.parametrize("delays", [(30, 0), (0, 30), (8, 8)])
def test_stalled_daemon_or_slow_link_is_no_wrong_clock(new_leader, delays: tuple[int, int]):
    leader = new_leader(0, 0)
    for _ in range(5):
        leader.agents[1].beat(*delays)
    assert (leader.findings(), leader.writes) == ([], 0)


def test_leader_whose_clock_differs_from_most_nodes_gets_one_finding(new_leader):
    leader = new_leader(80 * 86400, 0, 0, 0)
    step_clock(leader.cluster, 80 * 86400)
    (finding,) = leader.findings()
    assert "the leader's clock, which schedules follow, is about 80 days ahead of the clocks of 3 nodes" in finding


def test_leader_ignores_times_from_other_leaders():
    clock = SteadyClock()
    clock.is_leading = True
    clock.follow(1)
    assert not clock.is_set
