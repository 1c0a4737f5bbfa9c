"""The agent's standby sessions with simulated managers, in simulated time."""

import asyncio
import gc
import weakref

import pytest

from core.clock import SECOND
from core.errors import NotLeader, Unavailable
from core.model import TaskState
from core.timing import AgentTiming
from proto import dispatcher_pb2 as pb
from tests.support.data.tasks import make_task
from tests.support.fakes.dispatcher import FakeManager
from worker.database import MemoryDatabase

M1, M2, M3 = MANAGERS = ("m1:2377", "m2:2377", "m3:2377")
JITTER = 2
TIMING = AgentTiming(JITTER / 2, JITTER)
CHECK = TIMING.standby_interval + 1
"""Within this number of seconds, the agent checks its standby sessions."""


def welcome(session, term, managers=MANAGERS, jitter=JITTER):
    session.welcome(managers, jitter * SECOND // 2 or SECOND, jitter * SECOND, term)


async def standby_at(cluster, addr):
    session = await cluster.managers[addr].session()
    assert session.received[0].register.standby
    session.connect()
    await asyncio.sleep(0.1)
    return session


@pytest.fixture
async def sessions(cluster, start_agent):
    """Return the agent, its session with the leader m1 of term 5, and its standby sessions with m2 and m3."""
    database = MemoryDatabase()
    database.put_timing(TIMING)
    agent = start_agent(database=database)
    first = await cluster.managers[M1].session()
    welcome(first, term=5)
    await asyncio.sleep(CHECK)
    second, third = [await standby_at(cluster, addr) for addr in (M2, M3)]
    return agent, first, second, third


async def test_agent_has_standby_sessions_without_any_jitter(cluster, start_agent):
    """Leaders of few nodes send no jitter, in this version and in 0.2.0."""
    start_agent()
    welcome(await cluster.managers[M1].session(), term=1, jitter=0)
    await asyncio.sleep(AgentTiming().standby_interval)
    assert cluster.dialled == [M1, M2, M3]


async def test_standby_sessions_send_no_heartbeats_and_are_opened_once(cluster, sessions):
    _, _, second, third = sessions
    await asyncio.sleep(3 * CHECK)
    assert cluster.dialled == [M1, M2, M3]
    assert len(second.received) == len(third.received) == 1


async def test_only_the_first_check_can_be_made_earlier(cluster, start_agent):
    database = MemoryDatabase()
    database.put_timing(TIMING)
    start_agent(database=database, first_standby_check=0.02)
    welcome(await cluster.managers[M1].session(), term=5)
    await asyncio.sleep(JITTER)
    assert cluster.dialled == [M1, M2, M3]
    (await standby_at(cluster, M2)).fail(NotLeader(M1))
    await asyncio.sleep(CHECK / 4)
    assert cluster.dialled == [M1, M2, M3]


async def test_new_leader_takes_over_while_the_old_one_is_silent(cluster, sessions):
    agent, first, second, third = sessions
    welcome(third, term=6)
    third.complete(make_task())
    await third.until(lambda session: any(s.state is TaskState.RUNNING for s in session.statuses().values()))
    assert first.cancelled
    assert not second.cancelled
    assert agent.managers[0] == M3
    assert cluster.dialled == [M1, M2, M3]
    assert third.count("register") == 1
    await standby_at(cluster, M1)


async def run_tasks(session, *names):
    """Assign the tasks, and return them as a new leader lists them."""
    session.complete(*map(make_task, names))
    await session.until(lambda _: [s.state for s in session.statuses().values()] == [TaskState.RUNNING] * len(names))
    version = make_task().spec_version
    return [
        pb.RunningTask(id=name, spec_version=version, status_timestamp=session.statuses()[name].timestamp)
        for name in names
    ]


async def test_listed_tasks_keep_running_and_only_changed_ones_are_reported(sessions, executor):
    _, first, _, third = sessions
    same, ended, older, _ = await run_tasks(first, "same", "ended", "older", "removed")
    executor.containers["ended"].ended.set_result(1)
    older.status_timestamp -= 1
    await asyncio.sleep(1)
    assert third.received[0].register.has_tasks
    welcome(third, term=6)
    third.complete(running=[same, ended, older])
    await asyncio.sleep(1)
    states = {name: status.state for name, status in third.statuses().items()}
    assert states == {"ended": TaskState.FAILED, "older": TaskState.RUNNING}
    assert executor.containers.keys() == {"same", "ended", "older"}
    assert not executor.containers["same"].ended.done()


@pytest.mark.parametrize("change", [{"id": "unknown"}, {"spec_version": 99}])
async def test_agent_requests_whole_tasks_if_it_lacks_a_listed_one(cluster, sessions, executor, change):
    _, first, _, third = sessions
    (listed,) = await run_tasks(first, "a")
    listed.MergeFrom(pb.RunningTask(**change))
    cluster.managers[M1].refusal = cluster.managers[M2].refusal = NotLeader(M3)
    welcome(third, term=6)
    third.complete(running=[listed])
    sessions[2].fail(NotLeader(M3))
    again = await cluster.managers[M3].session()
    assert not again.received[0].register.has_tasks
    assert not executor.containers["a"].ended.done()


async def test_new_leader_takes_over_while_the_agent_asks_another_manager(cluster, sessions):
    agent, first, second, third = sessions
    first.fail(Unavailable("the connection broke"))
    await second.until(lambda session: session.count("heartbeat"))
    welcome(third, term=6)
    await asyncio.sleep(0.1)
    assert second.cancelled
    assert (agent.connected, agent.managers[0]) == (True, M3)


@pytest.mark.parametrize("term", [0, 4, 5])
async def test_answer_of_an_earlier_leader_is_ignored(sessions, executor, term):
    _, first, second, _ = sessions
    welcome(second, term)
    second.complete(make_task())
    await asyncio.sleep(1)
    assert (first.cancelled, second.cancelled, executor.containers) == (False, True, {})


async def test_only_the_newest_of_two_leaders_is_followed(sessions, executor):
    agent, _, second, third = sessions
    welcome(second, term=6)
    welcome(third, term=7)
    await asyncio.sleep(1)
    assert (second.cancelled, third.cancelled, agent.managers[0]) == (True, False, M3)


async def test_agent_without_a_session_asks_the_followers_on_its_standby_sessions(cluster, sessions):
    agent, first, second, third = sessions
    first.fail(Unavailable("the connection broke"))
    await second.until(lambda session: session.count("heartbeat"))
    second.fail(NotLeader(M3))
    await third.until(lambda session: session.count("heartbeat"))
    welcome(third, term=6)
    await asyncio.sleep(0.1)
    assert (agent.connected, agent.managers[0]) == (True, M3)
    assert cluster.dialled == [M1, M2, M3]


async def test_refused_standby_session_is_opened_again_at_the_next_check(cluster, sessions):
    agent, _, second, _ = sessions
    second.fail(NotLeader(M1))  # the response of an older version
    await asyncio.sleep(CHECK / 10)
    await standby_at(cluster, M2)
    assert agent.connected


async def test_failed_standby_session_is_freed(cluster, sessions):
    """While the call exists, gRPC would try to connect every two seconds."""
    agent, _, _, third = sessions
    standby = weakref.ref(agent._standbys._standbys[M3])
    third.fail(Unavailable("connection refused"))
    await asyncio.sleep(0.1)
    gc.collect()
    assert standby() is None


@pytest.mark.parametrize("change", ["reconnect", "trust_changed"])
async def test_standby_sessions_end_when_the_registration_changes(sessions, change):
    agent, _, second, third = sessions
    getattr(agent, change)()
    await asyncio.sleep(0.1)
    assert second.cancelled
    assert third.cancelled


async def test_standby_session_with_a_former_manager_ends(sessions):
    _, first, second, third = sessions
    first.send(info={"managers": [{"addr": M1}, {"addr": M3}], "reconnection_spread": JITTER * SECOND})
    await asyncio.sleep(CHECK)
    assert (second.cancelled, third.cancelled) == (True, False)


async def test_standby_sessions_are_replaced_after_the_cluster_has_grown(cluster, sessions):
    _, first, second, _ = sessions
    managers = [{"addr": addr} for addr in MANAGERS]
    first.send(info={"managers": managers, "heartbeat_period": 3 * SECOND, "reconnection_spread": 6 * SECOND})
    await standby_at(cluster, M2)
    assert second.cancelled
    assert cluster.ping_times[-1] == 12


async def test_leaving_node_ends_its_standby_sessions(sessions):
    agent, _, second, third = sessions
    await agent.leave()
    assert second.cancelled
    assert third.cancelled


async def test_agent_has_no_standby_sessions_while_an_older_version_leads(cluster, sessions):
    _, first, second, third = sessions
    first.fail(NotLeader("m4:2377"))
    cluster.managers["m4:2377"] = FakeManager()
    welcome(await cluster.managers["m4:2377"].session(), term=0)
    await asyncio.sleep(2 * CHECK)
    assert (second.cancelled, third.cancelled) == (True, True)
    assert cluster.dialled == [M1, M2, M3, "m4:2377"]


async def test_answer_of_an_earlier_leader_is_refused_even_if_the_agent_has_asked(sessions, executor):
    agent, first, second, _ = sessions
    first.fail(Unavailable("the connection broke"))
    await second.until(lambda session: session.count("heartbeat"))
    welcome(second, term=4)
    second.complete(make_task())
    await asyncio.sleep(0.1)
    assert (agent.connected, second.cancelled, executor.containers) == (False, True, {})
