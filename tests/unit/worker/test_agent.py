"""The agent in sessions with simulated managers.

Complete assignments contain all tasks of the node. Incremental assignments contain only changes.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

import asyncio
import dataclasses

import pytest

from core.errors import NotLeader, Removed, Unavailable
from core.model import TaskState
from core.timing import AgentTiming
from proto import dispatcher_pb2 as pb
from proto import model_pb2
from tests.support.data.tasks import make_task
from tests.support.fakes.fake_executor import FakeExecutor, Script
from tests.unit.worker.agents import open_session, reported_state
from worker.database import MemoryDatabase
from worker.node_watch import ENGINE_GRACE, PERIOD
from worker.session.keeper import LONGEST_PAUSE

S = TaskState


async def test_assigned_task_runs_and_is_reported(cluster, start_agent):
    start_agent()
    session = await open_session(cluster)
    session.complete(make_task())
    await session.until(lambda s: reported_state(s) == S.RUNNING)
    assert session.statuses()["task-1"].container.address == "172.17.0.2"


async def test_agent_knows_whether_a_leader_has_sent_assignments(cluster, start_agent):
    agent = start_agent()
    session = await open_session(cluster)
    assert not agent.has_assignments()
    session.complete(make_task())
    await session.until(lambda s: reported_state(s) == S.RUNNING)
    await asyncio.sleep(1)
    assert agent.has_assignments()


async def test_agent_keeps_its_tasks_under_a_leader_of_another_version(cluster, executor, start_agent):
    agent = start_agent()
    session = await open_session(cluster)
    session.complete(make_task("stays"))
    await session.until(lambda s: reported_state(s, "stays") == S.RUNNING)
    session.fail(Unavailable("the leader has changed"))

    other = await cluster.managers["m1:2377"].session()
    other.welcome(has_same_version=False)
    other.complete(make_task("new"))
    await asyncio.sleep(60)
    assert (list(executor.containers), executor.containers["stays"].ended.done()) == (["stays"], False)
    assert {message.WhichOneof("body") for message in other.received} == {"register", "heartbeat"}
    assert "the leader runs another version of pyswarm" in agent.outage


async def test_node_registers_with_its_address_and_description(cluster, start_agent):
    start_agent(addr="10.0.0.7")
    session = await cluster.managers["m1:2377"].session()
    register = session.received[0].register
    assert (register.addr, register.description.hostname) == ("10.0.0.7", "fake")


async def test_ends_of_tasks_that_should_run_are_counted(cluster, executor, start_agent):
    agent = start_agent()
    session = await open_session(cluster)
    job = make_task("job", desired=S.COMPLETE)
    session.complete(make_task("fails"), make_task("exits"), make_task("stops"), job)
    await session.until(lambda s: [status.state for status in s.statuses().values()] == [S.RUNNING] * 4)
    for task_id, code in (("fails", 1), ("exits", 0), ("job", 0)):
        executor.exit(task_id, code)
    session.incremental(make_task("stops", desired=S.SHUTDOWN))
    await session.until(lambda s: all(status.state > S.RUNNING for status in s.statuses().values()))
    assert agent.early_ends == {"web": 2}


async def test_AGT_05_complete_assignments_replace_all_tasks(cluster, executor, start_agent):
    start_agent()
    session = await open_session(cluster)
    session.complete(make_task("stays"), make_task("goes"), make_task("stops"))
    await session.until(lambda s: len(s.statuses()) == 3 and reported_state(s, "stops") == S.RUNNING)
    session.complete(make_task("stays"), make_task("stops", desired=S.SHUTDOWN), make_task("new"))
    await session.until(lambda s: reported_state(s, "new") == S.RUNNING and reported_state(s, "stops") == S.SHUTDOWN)
    await asyncio.sleep(1)
    assert executor.containers.keys() == {"stays", "stops", "new"}
    assert not executor.containers["stays"].ended.done()


async def test_AGT_05_incremental_assignments_do_not_change_other_tasks(cluster, executor, start_agent):
    start_agent()
    session = await open_session(cluster)
    session.complete(make_task("a"), make_task("b"))
    session.incremental(make_task("c"), removed=["b", "unknown"])
    await session.until(lambda s: reported_state(s, "a") == S.RUNNING and reported_state(s, "c") == S.RUNNING)
    await asyncio.sleep(1)
    assert executor.containers.keys() == {"a", "c"}


async def test_AGT_05_lost_assignments_cause_a_new_session(cluster, executor, start_agent):
    start_agent()
    session = await open_session(cluster)
    session.complete(make_task("a"))
    session.skip()
    session.incremental(make_task("b"))
    again = await open_session(cluster)
    again.complete(make_task("a"), make_task("b"), make_task("c"))
    await again.until(lambda s: reported_state(s, "c") == S.RUNNING)
    assert session.cancelled


async def test_complete_assignments_remove_containers_of_unassigned_tasks(cluster, executor, start_agent):
    first = start_agent()
    session = await open_session(cluster)
    session.complete(make_task("old"))
    await session.until(lambda s: reported_state(s, "old") == S.RUNNING)
    await start_agent.stop(first)
    start_agent()
    session = await open_session(cluster)
    await asyncio.sleep(60)
    assert executor.containers.keys() == {"old"}
    session.complete(make_task("new"))
    await session.until(lambda s: reported_state(s, "new") == S.RUNNING)
    await asyncio.sleep(1)
    assert executor.containers.keys() == {"new"}


async def test_AGT_06_restarted_agent_resumes_its_tasks_and_reports_them(cluster, executor, start_agent):
    database = MemoryDatabase()
    first = start_agent(database=database)
    session = await open_session(cluster)
    session.complete(make_task("runs"), make_task("ends"))
    await session.until(lambda s: reported_state(s, "runs") == reported_state(s, "ends") == S.RUNNING)
    await start_agent.stop(first)
    executor.exit("ends", 3)
    start_agent(database=database)
    session = await open_session(cluster)
    session.complete(make_task("runs"), make_task("ends"))
    await session.until(lambda s: reported_state(s, "runs") == S.RUNNING and reported_state(s, "ends") == S.FAILED)
    assert executor.containers.keys() == {"runs", "ends"}


async def test_AGT_06_restarted_agent_resumes_its_tasks_without_managers(cluster, executor, start_agent):
    database = MemoryDatabase()
    first = start_agent(database=database)
    session = await open_session(cluster)
    session.complete(make_task("runs"))
    await session.until(lambda s: reported_state(s, "runs") == S.RUNNING)
    await start_agent.stop(first)
    cluster.managers.clear()
    start_agent(database=database)
    await asyncio.sleep(60)
    executor.exit("runs", 0)
    await asyncio.sleep(1)
    ((_, status),) = database.tasks()
    assert status.state == S.COMPLETE


async def test_AGT_06_new_session_starts_with_a_report_of_the_statuses_that_the_leader_lacks(cluster, start_agent):
    start_agent()
    session = await open_session(cluster)
    session.complete(make_task("a"), make_task("b"))
    await session.until(lambda s: reported_state(s, "a") == reported_state(s, "b") == S.RUNNING)
    session.fail(Unavailable("connection lost"))
    session = await open_session(cluster)
    session.complete(make_task("a"), make_task("b"))
    await session.until(lambda s: s.reports())
    assert {update.task_id for update in session.reports()[0].updates} == {"a", "b"}


@pytest.mark.parametrize(("jitter", "intervals"), [(0, [5] * 11), (2, [5, 10, 20, 20])])
async def test_reports_are_repeated_with_a_backoff_that_grows_with_the_cluster(cluster, start_agent, jitter, intervals):
    database = MemoryDatabase()
    database.put_timing(AgentTiming(1, jitter))
    start_agent(database=database)
    session = await cluster.managers["m1:2377"].session()
    session.welcome(jitter=jitter * 10**9)
    session.complete(make_task("a"))
    await asyncio.sleep(sum(intervals) + 0.5)
    assert len(session.reports()) == 1 + len(intervals)
    session.ack_all()
    await asyncio.sleep(600)
    session.incremental(make_task("b"))
    await asyncio.sleep(5.5)
    assert len(session.reports()) == 3 + len(intervals)


async def test_AGT_06_new_session_does_not_report_statuses_that_the_leader_has(cluster, start_agent):
    start_agent()
    first = await open_session(cluster)
    first.complete(make_task("known"), make_task("unknown"))
    await first.until(lambda s: reported_state(s, "known") == reported_state(s, "unknown") == S.RUNNING)
    first.close()
    second = await open_session(cluster)
    second.complete(dataclasses.replace(make_task("known"), status=first.statuses()["known"]), make_task("unknown"))
    await second.until(lambda s: s.reports())
    assert second.statuses().keys() == {"unknown"}


async def test_AGT_09_update_from_shutdown_back_to_running_is_not_stored(cluster, start_agent):
    database = MemoryDatabase()
    start_agent(database=database)
    session = await open_session(cluster)
    session.complete(make_task(desired=S.SHUTDOWN))
    session.incremental(make_task(desired=S.RUNNING))
    await session.until(lambda s: reported_state(s) == S.SHUTDOWN)
    ((task, _),) = database.tasks()
    assert task.desired_state == S.SHUTDOWN


async def test_tasks_keep_running_without_managers(cluster, executor, start_agent):
    agent = start_agent()
    session = await open_session(cluster)
    session.complete(make_task("a"))
    await session.until(lambda s: reported_state(s, "a") == S.RUNNING)
    assert agent.connected
    manager = cluster.managers.pop("m1:2377")
    session.fail(Unavailable("connection lost"))
    await asyncio.sleep(600)
    assert not agent.connected
    assert not executor.containers["a"].ended.done()
    cluster.managers["m1:2377"] = manager
    await open_session(cluster)


async def test_AGT_08_agent_tries_again_after_short_pauses(cluster, start_agent):
    cluster.managers.clear()
    loop = asyncio.get_running_loop()
    start_agent()
    await asyncio.sleep(10)
    early = len(cluster.dialled)
    begin = loop.time()
    await asyncio.sleep(1000)
    mean_wait = (loop.time() - begin) / (len(cluster.dialled) - early)
    assert early >= 6
    # A node has 4 s to reach a new leader, so Docker Swarm's pauses of up to 8 s would be too long.
    assert mean_wait == pytest.approx(LONGEST_PAUSE / 2, rel=0.25)


async def test_AGT_08_managers_are_tried_in_turn(cluster, start_agent):
    for addr in ("m1:2377", "m2:2377"):
        cluster.managers[addr].refusal = Unavailable("starting")
    start_agent(managers=["m1:2377", "m2:2377", "m3:2377"])
    await open_session(cluster, "m3:2377")
    assert cluster.dialled == ["m1:2377", "m2:2377", "m3:2377"]


async def test_AGT_08_next_manager_is_tried_after_a_timeout(cluster, start_agent):
    start_agent(managers=["m1:2377", "m2:2377"])
    begin = asyncio.get_running_loop().time()
    await cluster.managers["m1:2377"].session()
    await open_session(cluster, "m2:2377")
    assert asyncio.get_running_loop().time() - begin == pytest.approx(2, abs=0.2)


async def test_agent_waits_for_a_busy_manager_after_the_connection_is_open(cluster, start_agent):
    start_agent(managers=["m1:2377", "m2:2377"])
    (await cluster.managers["m1:2377"].session()).connect()
    await asyncio.sleep(AgentTiming().registration_timeout - 1)
    assert cluster.dialled == ["m1:2377"]
    await open_session(cluster, "m2:2377")


async def test_AGT_08_leader_named_by_a_follower_is_tried_at_once(cluster, start_agent):
    cluster.managers["m1:2377"].refusal = NotLeader("m3:2377")
    start_agent(managers=["m1:2377", "m2:2377", "m3:2377"])
    begin = asyncio.get_running_loop().time()
    await open_session(cluster, "m3:2377")
    assert cluster.dialled == ["m1:2377", "m3:2377"]
    assert asyncio.get_running_loop().time() - begin < 0.05


async def test_AGT_08_followers_that_name_each_other_cause_no_busy_loop(cluster, start_agent):
    cluster.managers["m1:2377"].refusal = NotLeader("m2:2377")
    cluster.managers["m2:2377"].refusal = NotLeader("m1:2377")
    start_agent(managers=["m1:2377", "m2:2377"])
    await asyncio.sleep(60)
    assert len(cluster.dialled) < 3 * 60 / (LONGEST_PAUSE / 2)


async def test_AGT_08_restarted_agent_uses_the_stored_managers(cluster, start_agent):
    database = MemoryDatabase()
    first = start_agent(database=database)
    await open_session(cluster, managers=["m2:2377", "m3:2377"])
    await asyncio.sleep(1)
    await start_agent.stop(first)
    del cluster.managers["m1:2377"]
    start_agent(database=database, managers=[])
    await open_session(cluster, "m2:2377")


async def test_AGT_08_changed_description_causes_a_new_session(cluster, executor, start_agent):
    start_agent()
    session = await open_session(cluster)
    await asyncio.sleep(3 * PERIOD)
    assert not session.cancelled
    executor.description = dataclasses.replace(executor.description, engine_labels={"disk": "ssd"})
    await asyncio.sleep(PERIOD + 1)
    again = await open_session(cluster)
    assert session.cancelled
    assert again.received[0].register.description.engine_labels == {"disk": "ssd"}


async def test_short_outage_of_the_engine_is_not_reported(cluster, executor, start_agent):
    start_agent()
    session = await open_session(cluster)
    session.complete(make_task("a"))
    await session.until(lambda s: reported_state(s, "a") == S.RUNNING)
    executor.set_down("dockerd restarts")
    await asyncio.sleep(ENGINE_GRACE - 2)
    executor.set_down("")
    await asyncio.sleep(3 * PERIOD)
    assert not session.cancelled


@pytest.mark.parametrize(("seconds", "error"), [(ENGINE_GRACE - 3, ""), (ENGINE_GRACE + 2, "timeout")])
async def test_restarted_agent_with_tasks_waits_for_a_slow_engine(cluster, executor, start_agent, seconds, error):
    database = MemoryDatabase()
    first = start_agent(database=database)
    session = await open_session(cluster)
    session.complete(make_task("a"))
    await session.until(lambda s: reported_state(s, "a") == S.RUNNING)
    await start_agent.stop(first)
    executor.set_down("timeout")
    start_agent(database=database)
    await asyncio.sleep(seconds)
    executor.set_down("")
    assert (await open_session(cluster)).received[0].register.description.engine_error == error


async def test_long_outage_of_the_engine_and_its_end_are_reported(cluster, executor, start_agent):
    start_agent()
    await open_session(cluster)
    executor.set_down("dockerd is not running")
    gone = (await open_session(cluster)).received[0].register.description
    assert gone.engine_error == "dockerd is not running"
    assert gone.resources.nano_cpus > 0
    executor.set_down("")
    assert (await open_session(cluster)).received[0].register.description.engine_error == ""


async def test_node_registers_with_the_error_of_its_engine(cluster, executor, start_agent):
    executor.set_down("dockerd is not installed")
    start_agent()
    session = await open_session(cluster)
    assert session.received[0].register.description.engine_error == "dockerd is not installed"


async def test_heartbeats_have_the_period_that_the_leader_sets(cluster, start_agent):
    start_agent()
    session = await open_session(cluster, heartbeat_period=2 * 10**9)
    await asyncio.sleep(20.5)
    assert session.count("heartbeat") == 10
    session.send(info=pb.SessionInfo(heartbeat_period=5 * 10**9))
    await asyncio.sleep(100)
    assert session.count("heartbeat") == pytest.approx(30, abs=1)


async def test_agent_opens_one_new_session_with_fewer_pings_after_the_cluster_has_grown(cluster, start_agent):
    start_agent()
    first = await open_session(cluster)
    for seconds in (9, 10):
        first.send(info=pb.SessionInfo(heartbeat_period=seconds * 10**9))
    second = await open_session(cluster, heartbeat_period=10 * 10**9)
    assert first.cancelled
    await asyncio.sleep(1000)
    assert not second.cancelled
    assert cluster.ping_times == [2, 10]


@pytest.mark.parametrize(("jitter", "ping_times"), [(1, [2]), (2, [2, 4])])
async def test_agent_opens_a_new_session_only_if_its_timeouts_are_much_too_short(
    cluster, start_agent, jitter, ping_times
):
    start_agent()
    first = await open_session(cluster)
    first.send(info=pb.SessionInfo(heartbeat_period=10**9, reconnection_spread=jitter * 10**9))
    await asyncio.sleep(101)
    assert cluster.ping_times[:2] == ping_times


async def test_restarted_agent_of_a_large_cluster_begins_with_few_pings(cluster, start_agent):
    database = MemoryDatabase()
    agent = start_agent(database=database)
    session = await open_session(cluster)
    session.send(info=pb.SessionInfo(heartbeat_period=10 * 10**9, reconnection_spread=10 * 10**9))
    await asyncio.sleep(1)
    await start_agent.stop(agent)
    start_agent(database=database)
    await open_session(cluster)
    assert cluster.ping_times == [2, 20]


@pytest.mark.parametrize(("jitter", "ping_times"), [(0, [2, 2, 2, 2, 2]), (1, [2, 4, 8, 2, 4])])
async def test_ping_time_doubles_after_short_sessions_up_to_the_limit_for_the_size(
    cluster, start_agent, jitter, ping_times
):
    start_agent()
    for lifetime in (1, 1, 61, 1):
        session = await open_session(cluster)
        session.send(info=pb.SessionInfo(heartbeat_period=10**9, reconnection_spread=jitter * 10**9))
        await asyncio.sleep(lifetime)
        session.fail(Unavailable("ping timeout"))
    await open_session(cluster)
    assert cluster.ping_times == ping_times


async def test_session_info_is_passed_to_on_info(cluster, start_agent):
    infos = []
    start_agent(on_info=infos.append)
    session = await open_session(cluster)
    info = pb.SessionInfo(node=model_pb2.Node(id="node-1", role=1), heartbeat_period=10**9)
    session.send(info=info)
    await asyncio.sleep(1)
    assert infos[-1] == info


async def test_published_task_stops_when_the_leader_releases_it(cluster, executor, start_agent):
    """The leader releases a task when no node sends new connections to it any more."""
    start_agent()
    session = await open_session(cluster)
    session.complete(make_task(ingress=True))
    await session.until(lambda s: reported_state(s) == S.RUNNING)
    session.incremental(make_task(ingress=True, desired=S.SHUTDOWN))
    await asyncio.sleep(1)
    assert reported_state(session) == S.RUNNING
    session.incremental(released=["task-1", "unknown"])
    await session.until(lambda s: reported_state(s) == S.SHUTDOWN)


async def test_leaving_node_removes_its_containers(cluster, start_agent):
    executor = FakeExecutor(script=lambda task: Script(stop_delay=5))
    agent = start_agent(executor=executor)
    session = await open_session(cluster)
    session.complete(make_task("a"), make_task("b"))
    await session.until(lambda s: reported_state(s, "a") == reported_state(s, "b") == S.RUNNING)
    await agent.leave()
    assert executor.containers == {}
    assert session.cancelled
    await asyncio.sleep(60)
    assert cluster.dialled == ["m1:2377"]


async def test_invalid_message_ends_the_session_but_not_the_agent(cluster, start_agent):
    start_agent()
    session = await open_session(cluster)
    orphan = model_pb2.TaskSet(tasks=[model_pb2.Task(id="without-its-spec")])
    session.send(assignments=pb.Assignments(kind=pb.Assignments.COMPLETE, results_in=1, tasks=orphan))
    await open_session(cluster)


async def test_reconnect_opens_a_new_session_at_once(cluster, start_agent):
    agent = start_agent()
    await open_session(cluster)
    await asyncio.sleep(1)
    begin = asyncio.get_running_loop().time()
    agent.reconnect()
    await open_session(cluster)
    assert asyncio.get_running_loop().time() - begin < 0.05


async def test_removed_node_stops_its_tasks_and_keeps_their_containers(cluster, executor, start_agent):
    start_agent()
    session = await open_session(cluster)
    session.complete(make_task("db"))
    await session.until(lambda s: reported_state(s, "db") == S.RUNNING)
    cluster.managers["m1:2377"].refusal = Removed("n1")
    session.fail(Unavailable("connection lost"))
    await asyncio.sleep(LONGEST_PAUSE + 1)
    assert executor.containers["db"].ended.done()
