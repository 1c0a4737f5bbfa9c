"""The times of agents and managers fit together in clusters of every size."""

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from core.clock import MILLISECOND, SECOND
from core.timing import AgentTiming, ClusterTiming, timing

NODES = st.integers(0, 400) | st.integers(0, 20_000)
TASKS = st.integers(0, 1_000_000)
FACTORS = st.integers(1, 10)
PERIODS = st.integers(1_000, 60_000).map(lambda count: count * MILLISECOND)
"""With a period below the default, the leader's deadlines are shorter than the agents' shortest ping times."""
TIMINGS = st.builds(timing, NODES, TASKS, FACTORS, PERIODS)


def all_times(times: ClusterTiming) -> list[float]:
    agent = times.agent
    derived = agent.max_backoff_factor, agent.registration_timeout, agent.standby_interval, agent.usual_outage
    return [*times, *agent.timeouts(), *derived, agent.report_timeout(0), agent.report_timeout(9)]


@given(NODES, NODES, TASKS, TASKS, FACTORS, PERIODS)
def test_no_time_gets_shorter_when_the_cluster_grows(nodes, more_nodes, tasks, more_tasks, factor, period):
    before = all_times(timing(nodes, tasks, factor, period))
    after = all_times(timing(nodes + more_nodes, tasks + more_tasks, factor, period))
    assert all(old <= new for old, new in zip(before, after, strict=True))


@given(TIMINGS)
def test_agent_gives_up_a_registration_before_the_leader_does(times):
    assert times.agent.registration_timeout <= times.registration_limit / SECOND


@given(TIMINGS)
def test_agent_leaves_a_hanging_leader_before_the_new_leader_marks_it_as_down(times):
    timeouts = times.agent.timeouts()
    earliest = times.takeover_limit + times.takeover_grace // 2
    assert timeouts.ping + timeouts.ping_response + times.agent.jitter <= earliest / SECOND


@given(TIMINGS)
def test_node_has_the_time_to_pause_and_connect_after_a_failed_registration(times):
    assert times.heartbeat_limit <= times.retry_limit
    assert times.agent.jitter + times.agent.timeouts().connection < times.retry_limit / SECOND


@given(TIMINGS, FACTORS)
def test_session_gives_up_a_connection_before_grpc_does(times, factor):
    timeouts = times.agent.timeouts(factor)
    assert timeouts.connection < timeouts.attempt


@given(TIMINGS)
def test_pings_are_no_more_frequent_than_heartbeats(times):
    assert times.agent.timeouts().ping >= max(2, times.agent.heartbeat_period)


@given(NODES, FACTORS, PERIODS)
def test_leader_gets_at_most_1000_heartbeats_in_a_second(nodes, factor, period):
    assert timing(nodes, 0, factor, period).heartbeat_period >= max(factor * period, nodes * MILLISECOND)


@given(NODES, TASKS)
def test_agents_get_new_times_at_most_twice_while_100_nodes_join(nodes, tasks):
    assert len({timing(nodes + more, more * tasks).agent for more in range(100)}) <= 3


@given(st.integers(0, 99))
def test_first_times_of_an_agent_are_those_of_a_few_nodes(nodes):
    """Leaders of earlier versions send these times too."""
    assert timing(nodes).agent == AgentTiming()


@pytest.mark.parametrize(("column", "nodes"), [(2, 5), (3, 1_000), (4, 10_000)])
def test_table_in_the_manual_is_correct(column, nodes):
    times = timing(nodes)
    agent, timeouts = times.agent, times.agent.timeouts()
    expected = {
        "heartbeat period": agent.heartbeat_period,
        "silence until a node is down": times.heartbeat_limit / SECOND,
        "jitter": agent.jitter,
        "connection timeout": timeouts.connection,
        "silence until a ping": timeouts.ping,
        "ping timeout": timeouts.ping_response,
        "largest backoff factor": agent.max_backoff_factor,
        "registration timeout of the agent": agent.registration_timeout,
        "registration timeout of the leader": times.registration_limit / SECOND,
        "time for another attempt to register": times.retry_limit / SECOND,
        "report timeout": agent.report_timeout(),
        "standby interval": agent.standby_interval,
        "takeover limit": times.takeover_limit / SECOND,
        "takeover grace": times.takeover_grace / SECOND,
        "hold limit": times.hold_limit / SECOND,
        "factor of Raft's timeouts, without tasks": times.raft_factor,
    }
    paragraphs = (Path(__file__).parents[2] / "docs/internals/scaling.md").read_text().split("\n\n")
    table = next(paragraph for paragraph in paragraphs if paragraph.startswith("|"))
    rows = [line.split("|") for line in table.splitlines()[2:]]
    assert {row[1].strip(): float(row[column].split()[0].replace(",", "")) for row in rows} == expected
