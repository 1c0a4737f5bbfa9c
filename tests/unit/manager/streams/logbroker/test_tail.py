"""`tail_by_replica` limits the lines of each replica, whose dead tasks have logs too."""

from dataclasses import replace

import pytest

from core.model import LogBlock, LogLine, LogOptions, Task, TaskState
from manager.streams.logbroker.tail import LONGEST_TAIL, ReplicaTail
from tests.support.memory.leading import FakeAgent, Leader, leading, make_service, make_task
from tests.support.waiting import eventually
from tests.unit.manager.streams.logbroker.readers import line, reading, respond

LAST_TWO = LogOptions(tail=2, tail_by_replica=True)
OLD, NEW = [line("old", "crash 1", 1), line("old", "crash 2", 2)], [line("new", "ready", 3)]


def shown(tasks: list[Task], writers: str, tail: int) -> str:
    """Return which lines remain. Each letter of `writers` is a line of the task with this id; all lines are alike."""
    lines = LogBlock.of(LogLine(task_id=task_id) for task_id in writers)
    limit = ReplicaTail(tasks, tail)
    limit.count(LogBlock.of(item for item in lines if item.task_id in limit.task_ids))
    return "".join(item.task_id for item in limit.without_surplus(lines))


@pytest.mark.parametrize(("writers", "kept"), [("aaabbb", "bbb"), ("aaab", "aab"), ("ab", "ab"), ("aabba", "bba")])
def test_replica_keeps_its_last_lines_whichever_task_wrote_them(writers: str, kept: str) -> None:
    tasks = [Task(id="a", slot=1, node_id="n1"), Task(id="b", slot=1, node_id="n2")]
    assert shown(tasks, writers, 3) == kept


@pytest.mark.parametrize(
    ("one", "other"),
    [({"slot": 1}, {"slot": 2}), ({"node_id": "n1"}, {"node_id": "n2"}), ({"service_id": "x"}, {"service_id": "y"})],
)
def test_slots_nodes_of_global_services_and_services_count_apart(one: dict, other: dict) -> None:
    tasks = [Task(id="a", **one), Task(id="b", **one), Task(id="c", **other), Task(id="d", **other)]
    assert shown(tasks, "abcd", 1) == "bd"


async def restarted(leader: Leader) -> None:
    """Create a service whose first replica has a dead task."""
    tasks = (("old", TaskState.FAILED, 1), ("new", TaskState.RUNNING, 1), ("other", TaskState.RUNNING, 2))
    await leader.put(make_service(), *(replace(make_task(name, "n1", state), slot=slot) for name, state, slot in tasks))


async def send_old_lines(agent: FakeAgent) -> None:
    request = await agent.next("logs")
    assert sorted(request.task_ids) == ["new", "old"]
    assert (request.options.follow, list(request.options.grep)) == (False, [])
    await agent.publish(respond(agent, request, *OLD, *NEW, error="no line", done=True))


@pytest.mark.parametrize("follow", [False, True])
async def test_surplus_lines_of_a_dead_task_are_left_out(follow: bool) -> None:
    async with leading(prepare=restarted) as leader, leader.agent("n1") as agent:
        await agent.welcomed()
        async with reading(leader, replace(LAST_TWO, follow=follow, grep=("r",))) as reader:
            await send_old_lines(agent)
            while (request := await agent.next("logs")).close:
                pass
            assert (request.options.follow, list(request.options.grep)) == (follow, ["r"])
            later = [line("other", "other", 4), line("new", "later", 5)]
            await agent.publish(respond(agent, request, *OLD, *NEW, *later, done=True))
            await eventually("the last line is read", lambda: "later" in reader.texts)
            assert reader.texts == ["crash 2", "ready", "other", "later"]


@pytest.mark.parametrize("options", [LogOptions(tail=2), replace(LAST_TWO, tail=LONGEST_TAIL + 1)])
async def test_tail_counts_for_each_task_by_default_and_if_it_is_very_long(options: LogOptions) -> None:
    async with leading(prepare=restarted) as leader, leader.agent("n1") as agent:
        await agent.welcomed()
        async with reading(leader, options) as reader:
            await agent.publish(respond(agent, await agent.next("logs"), *OLD, *NEW, done=True))
            assert await reader.end() == ["crash 1", "crash 2", "ready"]


@pytest.mark.parametrize(("options", "warnings"), [(LAST_TWO, 1), (LogOptions(omit_warnings=True), 0)])
async def test_absent_node_gives_one_warning_unless_warnings_are_omitted(options: LogOptions, warnings: int) -> None:
    async with leading(prepare=restarted) as leader, reading(leader, options) as reader:
        assert await reader.end() == ["warning: incomplete log from node n1: it is not available"] * warnings
