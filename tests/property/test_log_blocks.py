"""A log that passes nodes and the leader in blocks is the same as one that a simple model handles line by line."""

import asyncio
import math
import struct
from collections.abc import AsyncIterator, Sequence
from datetime import UTC, datetime
from itertools import accumulate, pairwise
from typing import Any
from unittest.mock import patch

from hypothesis import given
from hypothesis import strategies as st

from core.clock import SECOND
from core.docker.log_frames import framed
from core.model import LogBlock, LogLine, Task
from core.model.logs import in_batches
from manager.streams.logbroker.order import TimeOrder
from manager.streams.logbroker.part import NodePart
from proto import dispatcher_pb2 as pb
from pyswarm.daemon.wire.logs import log_data
from worker.executor.docker.logs import blocks
from worker.executor.native.logs.records import Parser
from worker.session.logs import LogPublisher

NODES = {"n1": "ab", "n2": "c", "n3": "de"}
"""Each letter is a task."""
TEXTS = st.sampled_from([b"\n", b"a line\n", b"A LINE\r\n", b"\xff\x00\n", b"no end"])
ROWS = st.lists(st.tuples(st.integers(0, 30), st.booleans(), TEXTS, st.sampled_from(["", "a=b", "z=1,a=2"])))


def in_pieces(items: Any, data: st.DataObject) -> list[Any]:
    cuts = sorted(data.draw(st.lists(st.integers(0, len(items)), max_size=6)))
    return [items[start:end] for start, end in pairwise([0, *cuts, len(items)])]


def time_text(nanoseconds: int) -> bytes:
    seconds, fraction = divmod(nanoseconds, SECOND)
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}.{fraction:09}".encode()


def framed_line(line: LogLine, timestamps: bool, details: bool) -> bytes:
    ids = {"node": line.node_id, "service": line.service_id, "task": line.task_id}
    pairs = [f"com.docker.swarm.{noun}.id={value}" for noun, value in ids.items()] + line.details.split(",")
    text = time_text(line.timestamp) + b"Z " if timestamps else b""
    text += ",".join(sorted(filter(None, pairs))).encode() + b" " if details else b""
    text += line.data
    return struct.pack(">BxxxL", 2 if line.stderr else 1, len(text)) + text


class Node:
    """The controller of each task, and the connection to the leader."""

    def __init__(self, logs: dict[str, list[list[LogLine]]]) -> None:
        self._logs = logs
        self._sent: asyncio.Future[list[pb.PublishLogsRequest]] = asyncio.Future()

    async def respond(self, subscription: pb.LogSubscription) -> list[pb.PublishLogsRequest]:
        publisher = LogPublisher(self, "session", self._find)
        publisher.handle(subscription)
        try:
            return await self._sent
        finally:
            await publisher.close()

    async def PublishLogs(self, requests: AsyncIterator[pb.PublishLogsRequest]) -> None:
        self._sent.set_result([request async for request in requests])

    async def _find(self, task_id: str) -> Any:
        return Controller(self._logs[task_id])


class Controller:
    def __init__(self, pieces: list[list[LogLine]]) -> None:
        self._pieces = pieces

    async def logs(self, _: object) -> AsyncIterator[LogBlock]:
        for piece in self._pieces:
            yield LogBlock.of(piece)


def blocks_at_leader(node_id: str, logs: dict[str, list[LogLine]], grep: list[str], data: st.DataObject) -> list:
    pieces = {task_id: in_pieces(logs[task_id], data) for task_id in NODES[node_id]}
    options = pb.LogOptions(grep=grep)
    request = pb.LogSubscription(id="s", task_ids=pieces, options=options)

    async def respond() -> list[pb.PublishLogsRequest]:
        return await Node(pieces).respond(request)

    with patch.multiple("worker.session.logs", PAUSE=0, MESSAGE_BYTES=data.draw(st.integers(1, 40))):
        responses = asyncio.run(respond())
    part = NodePart(node_id, created_at=0)
    part.add(Task(id=task_id, service_id="web") for task_id in pieces)
    return [part.read(response) for response in responses]


@given(st.data(), st.booleans(), st.booleans(), st.sampled_from([[], ["line"], ["END", "\r"]]))
def test_api_sends_the_lines_of_all_nodes_sorted_by_time(
    data: st.DataObject, timestamps: bool, details: bool, grep: list[str]
) -> None:
    logs = {}
    for node_id, task_ids in NODES.items():
        for task_id in task_ids:
            rows = sorted(data.draw(ROWS), key=lambda row: row[0])
            # Lines of different tasks have different times, because the order of arrival decides between equal ones.
            logs[task_id] = [LogLine("web", node_id, task_id, at * SECOND + ord(task_id), *rest) for at, *rest in rows]
    unread = {node_id: blocks_at_leader(node_id, logs, grep, data) for node_id in NODES}
    order, sent = TimeOrder(math.inf, max_bytes=data.draw(st.integers(0, 100))), []
    while sending := [node_id for node_id in NODES if unread[node_id]]:
        sent.append(order.take(0, "".join(map(NODES.get, sending)), sending))
        order.add(unread[data.draw(st.sampled_from(sending))].pop(0), 0)
    sent.append(order.rest())

    lines = sorted((line for log in logs.values() for line in log), key=lambda line: line.timestamp)
    found = [line for line in lines if not grep or any(text.lower().encode() in line.data.lower() for text in grep)]
    expected = b"".join(framed_line(line, timestamps, details) for line in found)
    assert b"".join(log_data(block, framed, timestamps=timestamps, details=details) for block in sent) == expected


class LineOrder:
    """The model of TimeOrder without a window."""

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._waiting: list[tuple[int, LogLine]] = []
        self._task_keys: dict[str, int] = {}
        self._node_keys: dict[str, int] = {}

    def add(self, line: LogLine) -> None:
        key = self._task_keys[line.task_id] = max(line.timestamp, self._task_keys.get(line.task_id, 0))
        self._node_keys[line.node_id] = max(key, self._node_keys.get(line.node_id, 0))
        self._waiting = sorted([*self._waiting, (key, line)], key=lambda item: item[0])

    def take(self, tasks: Sequence[str], nodes: Sequence[str]) -> list[LogLine]:
        lines = []
        while self._waiting:
            key = self._waiting[0][0]
            has_passed = all(self._task_keys.get(task_id, -1) >= key for task_id in tasks)
            is_full = sum(len(line.data) for _, line in self._waiting) > self._max_bytes
            if not (has_passed or (is_full and all(self._node_keys.get(node_id, -1) >= key for node_id in nodes))):
                break
            lines.append(self._waiting.pop(0)[1])
        return lines


WRITERS = [(node_id, task_id) for node_id, task_ids in NODES.items() for task_id in task_ids]
LINES = st.lists(st.tuples(st.sampled_from(WRITERS), st.integers(0, 12), st.booleans(), TEXTS)).map(
    lambda rows: [LogLine("web", *writer, *rest) for writer, *rest in rows]
)
STEPS = st.tuples(LINES, st.lists(st.sampled_from("abcde")), st.lists(st.sampled_from(list(NODES)), max_size=2))


@given(st.lists(STEPS, max_size=8), st.integers(0, 60))
def test_leader_releases_the_same_lines_as_the_model_at_each_step(steps: list, max_bytes: int) -> None:
    """Times may be equal or go back, and the waiting lines may exceed their limit."""
    order, model = TimeOrder(math.inf, max_bytes), LineOrder(max_bytes)
    for lines, tasks, nodes in steps:
        order.add(LogBlock.of(lines), 0)
        for line in lines:
            model.add(line)
        assert list(order.take(0, tasks, nodes)) == model.take(tasks, nodes)
    assert list(order.rest()) == model.take((), ())


@given(st.lists(st.tuples(st.integers(0, 3 * SECOND), st.booleans(), TEXTS)), st.data())
def test_both_executors_join_the_parts_of_lines_like_the_model(parts: list, data: st.DataObject) -> None:
    whole, begun = [], {}
    for at, stderr, text in parts:
        first = begun.pop(stderr, LogLine(timestamp=at, stderr=stderr))
        begun[stderr] = first._replace(data=first.data + text)
        if text.endswith(b"\n"):
            whole.append(begun.pop(stderr))

    async def chunks() -> AsyncIterator[bytes]:
        frames = [framed(1 + stderr, time_text(at) + b"Z " + text) for at, stderr, text in parts]
        for chunk in in_pieces(b"".join(frames), data):
            yield chunk

    async def from_engine() -> list[LogLine]:
        return [line async for block in blocks(chunks(), has_terminal=False, details=False) for line in block]

    assert asyncio.run(from_engine()) == [*whole, *begun.values()]

    parser, records = Parser(), b""
    for at, stderr, text in parts:
        rest = b"F " + text if text.endswith(b"\n") else b"P " + text + b"\n"
        records += time_text(at) + (b"+00:00 stderr " if stderr else b"+00:00 stdout ") + rest
    assert [line for chunk in in_pieces(records, data) for line in parser.feed(chunk)] == whole
    assert list(parser.finish()) == sorted(begun.values())


@given(LINES, st.integers(1, 1500))
def test_batch_ends_with_the_line_that_reaches_the_limit(lines: list[LogLine], limit: int) -> None:
    with patch("core.model.logs.BATCH_SIZE", limit):
        batches = [list(batch) for batch in in_batches(LogBlock.of(lines))]
    assert [line for batch in batches for line in batch] == lines
    sizes = [list(accumulate((len(line.data) + 256 for line in batch), initial=0)) for batch in batches]
    assert all(size[-2] < limit for size in sizes)
    assert all(size[-1] >= limit for size in sizes[:-1])
