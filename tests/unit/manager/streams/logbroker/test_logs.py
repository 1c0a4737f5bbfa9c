"""Tests how logs pass from the nodes to a reader, over real gRPC streams.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

import asyncio
from dataclasses import replace

import grpc
import pytest

from core.clock import SECOND
from core.errors import InvalidArgument
from core.model import LogBlock, LogLine, LogOptions, Node, NodeDescription, Service, Task, TaskState
from core.transport.log_messages import write_block
from manager.streams.logbroker.order import MAX_BYTES
from manager.streams.logbroker.part import NodePart
from manager.streams.logbroker.subscription import LineBuffer, Timeouts
from proto import dispatcher_pb2 as pb
from tests.support.fakes.clock import ManualClock
from tests.support.memory.leading import FakeAgent, Leader, leading, make_service, make_task
from tests.support.waiting import eventually
from tests.unit.manager.streams.logbroker.readers import line, reading, respond

FOLLOW = LogOptions(follow=True)


async def web(leader: Leader) -> None:
    """Create the service `web` with one task on each node."""
    await leader.put(make_service(), make_task("a", "n1", TaskState.RUNNING), make_task("b", "n2", TaskState.RUNNING))


async def test_LOG_01_log_ends_when_every_node_has_answered() -> None:
    async with leading(prepare=web) as leader, leader.agent("n1") as one, leader.agent("n2") as two:
        for agent in (one, two):
            await agent.welcomed()
        async with reading(leader) as reader:
            for agent, task_id in ((one, "a"), (two, "b")):
                request = await agent.next("logs")
                assert list(request.task_ids) == [task_id]
                assert (request.options.stdout, request.options.stderr, request.options.tail) == (True, True, -1)
                await agent.publish(
                    respond(agent, request, line(task_id, f"from {task_id}")), respond(agent, request, done=True)
                )
            assert sorted(await reader.end()) == ["from a", "from b"]
            assert reader.error is None
            assert {(got.service_id, got.node_id, got.task_id) for got in reader.lines} == {
                ("web", "n1", "a"),
                ("web", "n2", "b"),
            }, "the manager replaces the ids that the agent sent"


async def test_log_above_the_size_limit_is_sorted_although_one_node_is_slow() -> None:
    async with leading(prepare=web) as leader, leader.agent("n1") as one, leader.agent("n2") as two:
        for agent in (one, two):
            await agent.welcomed()

        async def send(agent: FakeAgent, task_id: str, first: int) -> None:
            request = await agent.next("logs")
            lines = [line(task_id, "x" * (MAX_BYTES // 8), time) for time in range(first, 80, 2)]
            await agent.publish(*(respond(agent, request, item) for item in lines), respond(agent, request, done=True))

        async with reading(leader) as reader:
            fast = asyncio.create_task(send(one, "a", 1))
            assert not (await asyncio.wait([fast], timeout=0.5))[0], "the fast node pauses, so memory stays limited"
            await send(two, "b", 0)
            await fast
            await reader.end()
            assert [item.timestamp for item in reader.lines] == list(range(80))


@pytest.mark.parametrize(("options", "window"), [(LogOptions(), 0), (FOLLOW, 1000)])
async def test_lines_of_several_nodes_are_sorted_by_time(options: LogOptions, window: float) -> None:
    timeouts = Timeouts(order=window)
    async with leading(prepare=web, timeouts=timeouts) as leader, leader.agent("n1") as one, leader.agent("n2") as two:
        for agent in (one, two):
            await agent.welcomed()
        async with reading(leader, options) as reader:
            request = {agent: await agent.next("logs") for agent in (one, two)}
            late = [line("b", "second", 2), line("b", "fourth", 4)]
            await two.publish(respond(two, request[two], *late), respond(two, request[two], done=True))
            assert reader.texts == [], "the lines of b wait for earlier lines of a"
            early = [line("a", "first", 1), line("a", "third", 3)]
            await one.publish(respond(one, request[one], *early), respond(one, request[one], done=True))
            await eventually("all lines are read", lambda: len(reader.lines) == 4)
            assert reader.texts == ["first", "second", "third", "fourth"]


async def test_LOG_01_warning_names_a_disconnected_node() -> None:
    async with leading(prepare=web) as leader:
        async with leader.agent("n2", description=NodeDescription(hostname="vm2")) as two:
            await two.welcomed()
        await eventually("n2 is disconnected", lambda: not leader.dispatcher.sessions)
        async with leader.agent("n1") as one:
            await one.welcomed()
            async with reading(leader) as reader:
                request = await one.next("logs")
                await one.publish(respond(one, request, line("a", "hello")), respond(one, request, done=True))
                assert await reader.end() == ["hello", "warning: incomplete log from node vm2: it is not available"]
                warning = reader.lines[-1]
                assert (warning.node_id, warning.task_id, warning.stderr) == ("n2", "b", True)
                assert reader.error is None


@pytest.mark.parametrize("tasks", [(), ("c", "d")])
async def test_LOG_01_warning_counts_tasks_without_a_node(tasks: tuple[str, ...]) -> None:
    async with leading(prepare=web) as leader, leader.agent("n1") as one, leader.agent("n2") as two:
        waiting = make_task("c", "", TaskState.PENDING)
        given_up = replace(make_task("e", "", TaskState.PENDING), desired_state=TaskState.SHUTDOWN)
        await leader.put(waiting, make_task("d", "", TaskState.NEW), given_up)
        for agent in (one, two):
            await agent.welcomed()
        async with reading(leader, None, *tasks) as reader:
            for agent in () if tasks else (one, two):
                await agent.publish(respond(agent, await agent.next("logs"), done=True))
            warning = "warning: incomplete log: 2 tasks have not been scheduled; see `pyswarm service explain`"
            assert await reader.end() == [warning]


async def test_LOG_01_log_ends_if_a_node_disconnects() -> None:
    async with leading(prepare=web) as leader:
        async with reading(leader, None, "a") as reader, leader.agent("n1"):
            assert await reader.end() == ["warning: incomplete log from node n1: it is not available"]
        async with leader.agent("n1") as one:
            await one.welcomed()
            async with reading(leader, None, "a") as reader:
                await one.next("logs")
                one.call.cancel()
                assert "it disconnected before its log was complete" in (await reader.end())[-1]
                assert reader.error is not None


async def test_followed_log_names_a_node_that_is_down_while_its_connection_seems_open() -> None:
    clock = ManualClock()
    async with leading(clock, prepare=web) as leader, leader.agent("n1") as one:
        await one.welcomed()
        async with reading(leader, FOLLOW, "a") as reader:
            await one.next("logs")
            clock.advance(60 * SECOND)
            await eventually("the reader gets a warning", lambda: reader.texts)
            assert reader.texts == [
                "warning: incomplete log from node host: it disconnected before its log was complete"
            ]


async def test_warning_about_a_node_names_its_newest_task() -> None:
    clock = ManualClock()
    async with leading(clock, prepare=web) as leader:
        clock.advance(SECOND)
        await leader.put(make_task("newer", "n1", TaskState.RUNNING))
        async with reading(leader, None, "a", "newer") as reader:
            await reader.end()
            assert [line.task_id for line in reader.lines] == ["newer"]


async def test_LOG_01_log_ends_if_a_node_does_not_answer() -> None:
    async with leading(prepare=web, timeouts=Timeouts(response=0.1)) as leader, leader.agent("n1") as one:
        await one.welcomed()
        async with reading(leader, None, "a") as reader:
            await one.next("logs")
            assert await reader.end() == ["warning: incomplete log from node host: it does not answer"]
            assert reader.error is not None
            assert (await one.next("logs")).close


async def test_LOG_01_log_ends_if_a_node_stops_sending() -> None:
    async with leading(prepare=web, timeouts=Timeouts(silence=0.1)) as leader, leader.agent("n1") as one:
        await one.welcomed()
        async with reading(leader, None, "a") as reader:
            request = await one.next("logs")
            call = one.stub.PublishLogs()
            await call.write(respond(one, request, line("a", "half")))
            assert await reader.end() == ["half", "warning: incomplete log from node host: it does not answer"]
            assert reader.error is not None
            call.cancel()


async def test_LOG_01_errors_and_interrupted_streams_cause_warnings() -> None:
    async with leading(prepare=web) as leader, leader.agent("n1") as one:
        await one.welcomed()
        async with reading(leader, None, "a") as reader:
            request = await one.next("logs")
            await one.publish(respond(one, request, line("a", "half"), error="the engine is gone"))
            assert await reader.end() == [
                "half",
                "warning: incomplete log from node host: the engine is gone",
                "warning: incomplete log from node host: its log stream was interrupted",
            ]
            assert reader.error is not None


async def test_LOG_02_log_of_each_new_task_is_requested_once() -> None:
    async with leading() as leader, leader.agent("n1") as one, leader.agent("n2") as two:
        for agent in (one, two):
            await agent.welcomed()
        await leader.put(make_service(), make_task("a", "n1", TaskState.RUNNING))
        async with reading(leader, FOLLOW) as reader:
            first = await one.next("logs")
            assert list(first.task_ids) == ["a"]
            await leader.put(make_task("c", "n1", TaskState.ASSIGNED), make_task("d", "n2", TaskState.ASSIGNED))
            assert list((await one.next("logs")).task_ids) == ["c"]
            other = await two.next("logs")
            assert list(other.task_ids) == ["d"]
            assert other.id == first.id
            await leader.put(make_task("c", "n1", TaskState.RUNNING), make_task("foreign", "n1", service_id="db"))
            await leader.put(make_task("e", "n1", TaskState.RUNNING))
            assert list((await one.next("logs")).task_ids) == ["e"]
            publishing = asyncio.create_task(one.publish(respond(one, first, line("a", "x"), line("foreign", "no"))))
            await eventually("the line is read", lambda: reader.texts[:1] == ["x"])
            await publishing
        assert (await one.next("logs")).close


async def test_followed_log_continues_at_its_last_line_when_a_node_reconnects() -> None:
    async with leading(prepare=web) as leader, reading(leader, replace(FOLLOW, tail=10), "a") as reader:
        async with leader.agent("n1") as one:
            await one.welcomed()
            request = await one.next("logs")
            assert request.options.tail == 10
            publishing = asyncio.create_task(
                one.publish(respond(one, request, line("a", "old", 7), line("a", "new", 8)))
            )
            await eventually("lines are read", lambda: "new" in reader.texts)
            await publishing
        await eventually(
            "the warning is read", lambda: "disconnected" in reader.texts[-1] or "interrupted" in reader.texts[-1]
        )
        async with leader.agent("n1") as again:
            await again.welcomed()
            request = await again.next("logs")
            assert (list(request.task_ids), request.options.since, request.options.tail) == (["a"], 8, -1)
            publishing = asyncio.create_task(
                again.publish(respond(again, request, line("a", "new", 8), line("a", "newer", 9)))
            )
            await eventually("the next line is read", lambda: "newer" in reader.texts)
            await publishing
        assert [text for text in reader.texts if "warning" not in text] == ["old", "new", "newer"]


def test_task_without_lines_continues_where_a_log_with_a_tail_has_begun() -> None:
    def published(lines: list[LogLine]) -> pb.PublishLogsRequest:
        request = pb.PublishLogsRequest()
        write_block(LogBlock.of(lines), request.block)
        return request

    part = NodePart("n1", created_at=100)
    part.add([make_task("a", "n1", TaskState.RUNNING), make_task("b", "n1", TaskState.RUNNING)])
    part.was_asked = True
    options = replace(FOLLOW, tail=0)
    assert part.resume(options) == replace(FOLLOW, since=100, tail=-1)

    part.read(published([line("a", "shown", 120)]))
    assert part.resume(options) == replace(FOLLOW, since=100, tail=-1)
    again = [line("b", "old", 99), line("b", "missed", 110), line("a", "shown", 120), line("a", "new", 130)]
    assert [found.data for found in part.read(published(again))] == [b"missed\n", b"new\n"]


async def test_followed_log_ends_when_the_service_and_its_tasks_are_removed() -> None:
    async with leading(prepare=web) as leader, reading(leader, FOLLOW) as reader:
        await eventually("the first lines are read", lambda: len(reader.texts) == 2)
        for kind, item_id in ((Task, "a"), (Task, "b"), (Service, "web")):
            assert reader.job is not None
            assert not reader.job.done()
            await leader.change(lambda tx, kind=kind, item_id=item_id: tx.delete(kind, item_id))  # type: ignore[misc]
        await reader.end()


async def test_log_ends_with_an_error_if_the_leadership_is_lost() -> None:
    async with leading(prepare=web) as leader:
        async with reading(leader, FOLLOW) as reader:
            await eventually("the first lines are read", lambda: len(reader.texts) == 2)
            await leader.resign()
            await reader.end()
            assert reader.error is not None
        async with reading(leader) as reader:
            await reader.end()
            assert reader.error is not None


async def test_lines_that_were_not_requested_from_the_node_are_refused() -> None:
    async with leading(prepare=web) as leader, leader.agent("n1") as one, leader.agent("n2") as two:
        for agent in (one, two):
            await agent.welcomed()
        async with reading(leader, FOLLOW, "a"):
            request = await one.next("logs")
            with pytest.raises(InvalidArgument, match="no reader requests this log"):
                await two.publish(respond(two, request, line("a", "forged")))
            with pytest.raises(InvalidArgument, match="no reader requests this log"):
                await one.publish(respond(one, pb.LogSubscription(id="nonsense"), line("a", "lost")))


@pytest.mark.parametrize(
    "columns",
    [
        {"source_indexes": [1], "timestamps": [1], "texts": [b"a"]},
        {"source_indexes": [0], "timestamps": [], "texts": [b"a"]},
        {"source_indexes": [], "timestamps": [1], "texts": [b"a"]},
    ],
)
async def test_malformed_block_is_refused_and_the_reader_is_warned(columns: dict) -> None:
    async with leading(prepare=web) as leader, leader.agent("n1") as one:
        await one.welcomed()
        async with reading(leader, None, "a") as reader:
            response = respond(one, await one.next("logs"))
            response.block.CopyFrom(pb.LogBlock(sources=[pb.LogSource(task_id="a")], **columns))
            with pytest.raises(InvalidArgument, match="malformed LogBlock"):
                await one.publish(response)
            assert await reader.end() == ["warning: incomplete log from node host: its log stream was interrupted"]


async def test_lines_are_refused_after_the_reader_has_stopped() -> None:
    async with leading(prepare=web) as leader, leader.agent("n1") as one:
        await one.welcomed()
        async with reading(leader, FOLLOW, "a"):
            request = await one.next("logs")
        assert (await one.next("logs")).close
        with pytest.raises(InvalidArgument, match="no reader requests this log"):
            await one.publish(respond(one, request, line("a", "late")))


async def test_open_stream_ends_when_the_reader_stops() -> None:
    async with leading(prepare=web) as leader, leader.agent("n1") as one:
        await one.welcomed()
        call = one.stub.PublishLogs()
        async with reading(leader, FOLLOW, "a") as reader:
            request = await one.next("logs")
            await call.write(respond(one, request, line("a", "read")))
            await eventually("the line is read", lambda: "read" in reader.texts)
        assert (await one.next("logs")).close
        await call.write(respond(one, request, line("a", "late")))
        assert await call.code() is grpc.StatusCode.INVALID_ARGUMENT


async def test_nodes_wait_while_the_buffer_is_full() -> None:
    buffer = LineBuffer(max_bytes=10)
    await buffer.put(LogBlock.of([LogLine(data=b"first")]), 100)
    blocked = [asyncio.create_task(buffer.put(LogBlock.of([LogLine(data=data)]), 6)) for data in (b"second", b"third")]
    await asyncio.sleep(0)
    assert [got.data for got in buffer.take()] == [b"first"]
    await blocked[0]
    await asyncio.sleep(0)
    assert not blocked[1].done()
    assert [got.data for got in buffer.take()] == [b"second"]
    await blocked[1]
    waiting = asyncio.create_task(buffer.put(LogBlock(), 6))
    await asyncio.sleep(0)
    buffer.close()
    await waiting
    assert not buffer.take()


async def test_warning_names_a_removed_node_by_its_id() -> None:
    async with leading(prepare=web) as leader:
        await leader.change(lambda tx: tx.delete(Node, "n2"))
        async with reading(leader, None, "b") as reader:
            assert await reader.end() == ["warning: incomplete log from node n2: it is not available"]
