"""Tests how the log lines of several tasks are sorted by time."""

from itertools import groupby

from hypothesis import given
from hypothesis import strategies as st

from core.model import LogBlock, LogLine
from manager.streams.logbroker.order import TimeOrder


def line(task_id: str, timestamp: int, size: int = 1) -> LogLine:
    return LogLine(task_id=task_id, timestamp=timestamp, data=b"x" * size)


def names(lines: LogBlock) -> list[str]:
    return [f"{line.task_id}{line.timestamp}" for line in lines]


def test_line_waits_until_every_task_has_sent_a_later_line() -> None:
    order = TimeOrder(window=1)
    order.add(LogBlock.of([line("a", 1), line("a", 5)]), 0)
    assert names(order.take(0, ["a", "b"])) == []
    order.add(LogBlock.of([line("b", 3)]), 0.5)
    assert names(order.take(0.5, ["a", "b"])) == ["a1", "b3"], "a5 waits for task b"
    order.add(LogBlock.of([line("b", 9)]), 0.6)
    assert names(order.take(0.6, ["a", "b"])) == ["a5"]


def test_line_waits_no_longer_than_the_window() -> None:
    order = TimeOrder(window=1)
    order.add(LogBlock.of([line("a", 1)]), 10)
    order.add(LogBlock.of([line("a", 2)]), 10.5)
    assert order.deadline == 11
    assert names(order.take(10.9, ["a", "b"])) == []
    assert names(order.take(11, ["a", "b"])) == ["a1"]
    assert order.deadline == 11.5
    assert names(order.take(11.5, ["a", "b"])) == ["a2"]
    assert order.deadline is None


def test_first_lines_wait_until_the_nodes_have_opened_their_logs() -> None:
    order = TimeOrder(window=1, start=5)
    order.add(LogBlock.of([line("a", 2)]), 0)
    assert names(order.take(4, ["a", "b"])) == []
    order.add(LogBlock.of([line("b", 1)]), 4)
    assert names(order.take(6, ["a", "b"])) == ["b1", "a2"]


def test_lines_of_a_single_task_do_not_wait() -> None:
    order = TimeOrder()
    order.add(LogBlock.of([line("a", 1), line("a", 2)]), 0)
    assert names(order.take(0, ["a"])) == ["a1", "a2"]


def test_no_line_waits_after_all_tasks_have_ended() -> None:
    order = TimeOrder()
    order.add(LogBlock.of([line("b", 2), line("a", 1)]), 0)
    assert names(order.take(0, [])) == ["a1", "b2"]
    order.add(LogBlock.of([line("b", 3)]), 0)
    order.take(0, ["a"])
    assert names(order.rest()) == ["b3"]


def test_earliest_lines_do_not_wait_if_the_size_limit_is_exceeded() -> None:
    order = TimeOrder(max_bytes=10)
    order.add(LogBlock.of([line("a", 2, 8), line("a", 3, 8)]), 0)
    assert names(order.take(0, ["a", "b"])) == ["a2"]


def test_clock_change_does_not_reorder_the_lines_of_a_task() -> None:
    order = TimeOrder(window=1)
    order.add(LogBlock.of([line("a", 9), line("a", 4)]), 0)
    order.add(LogBlock.of([line("b", 5)]), 0)
    assert names(order.take(1, ["a", "b"])) == ["b5", "a9", "a4"]


STREAMS = st.dictionaries(st.sampled_from("abc"), st.lists(st.integers(0, 50), max_size=8).map(sorted), min_size=1)


@given(STREAMS, st.data())
def test_lines_that_arrive_within_the_window_are_sorted(streams: dict[str, list[int]], data: st.DataObject) -> None:
    order, out, now = TimeOrder(window=1), [], 0.0
    left = {task_id: list(times) for task_id, times in streams.items()}
    while any(left.values()):
        task_id = data.draw(st.sampled_from([task_id for task_id, times in left.items() if times]))
        now += 0.01
        order.add(LogBlock.of([line(task_id, left[task_id].pop(0))]), now)
        out += order.take(now, [task_id for task_id, times in left.items() if times])
    out += order.rest()
    assert [item.timestamp for item in out] == sorted(time for times in streams.values() for time in times)


@given(STREAMS, st.data())
def test_lines_of_each_task_keep_their_order_and_none_is_lost(
    streams: dict[str, list[int]], data: st.DataObject
) -> None:
    order, out, now = TimeOrder(window=1, max_bytes=3), [], 0.0
    left = {task_id: data.draw(st.permutations(times)) for task_id, times in streams.items()}
    sent = {task_id: list(times) for task_id, times in left.items()}
    while any(left.values()):
        task_id = data.draw(st.sampled_from([task_id for task_id, times in left.items() if times]))
        now += data.draw(st.floats(0, 2))
        order.add(LogBlock.of([line(task_id, left[task_id].pop(0))]), now)
        out += order.take(now, list(streams))
    out += order.rest()
    by_task = groupby(sorted(out, key=lambda item: item.task_id), lambda item: item.task_id)
    assert {task_id: [item.timestamp for item in items] for task_id, items in by_task} == {
        task_id: times for task_id, times in sent.items() if times
    }
