"""The log files of native containers: their format, their limits, reading and rotation.

`Writer` writes and replaces the files as conmon does. tests/e2e/native has the same with the real conmon.
"""

import asyncio
import os
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from core.model import LogBlock, LogDriver, LogLine, Task, TaskSpec
from worker.executor.log_parts import LONGEST
from worker.executor.native.folder import TaskFolder
from worker.executor.native.logs.reading import MISSING, read_files
from worker.executor.native.logs.records import Parser
from worker.executor.native.logs.rotation import Rotation
from worker.executor.native.logs.settings import Limits, limits_of, monitor_options
from worker.task_errors import TaskError

TIME = b"2026-01-02T04:04:05.000000006+01:00"
NO_IDS = ("", "", "")
NANOSECONDS = 1767323045_000000006


def record(text: bytes, stream: bytes = b"stdout") -> bytes:
    return b" ".join((TIME, stream, b"F" if text.endswith(b"\n") else b"P", text.removesuffix(b"\n"))) + b"\n"


def numbers(first: int, end: int) -> list[bytes]:
    return [b"%d\n" % number for number in range(first, end)]


class Writer:
    def __init__(self, path: Path) -> None:
        self.folder = TaskFolder(path)
        os.mkfifo(self.folder.control)
        self.control = os.open(self.folder.control, os.O_RDWR | os.O_NONBLOCK)
        self.folder.log.touch()

    def write(self, texts: list[bytes]) -> None:
        with self.folder.log.open("ab") as file:
            file.write(b"".join(map(record, texts)))

    def obey(self) -> int:
        """Replace the file if that was requested, and return the number of requests."""
        try:
            requests = os.read(self.control, 100).count(b"2 0 0\n")
        except BlockingIOError:
            return 0
        new = self.folder.log.with_suffix(".tmp")
        new.touch()
        new.replace(self.folder.log)
        return requests

    async def rotate(self, rotation: Rotation) -> None:
        await rotation.check(1)
        assert self.obey() == 1
        await rotation.check(1)

    async def read(self, tail: int = -1) -> list[bytes]:
        return [line.data async for batch in read_files(self.folder.log, tail, None) for line in batch]


@pytest.fixture
def writer(tmp_path: Path) -> Iterator[Writer]:
    made = Writer(tmp_path)
    yield made
    os.close(made.control)


async def until(batches: AsyncIterator[LogBlock], last: bytes) -> list[bytes]:
    lines: list[bytes] = []
    while last not in lines:
        lines += (line.data for line in await anext(batches))
    return lines


@given(st.integers(1, 300))
def test_parts_of_a_line_are_joined_for_each_stream_whatever_the_chunks_are(size: int) -> None:
    data = record(b"a") + record(b"x", b"stderr") + record(b"b\r\n") + record(b"\n") + record(b"y", b"stderr")
    parser = Parser()
    lines = [line for start in range(0, len(data), size) for line in parser.feed(data[start : start + size])]
    assert lines == [LogLine(*NO_IDS, NANOSECONDS, False, b"ab\r\n"), LogLine(*NO_IDS, NANOSECONDS, False, b"\n")]
    assert list(parser.finish()) == [LogLine(*NO_IDS, NANOSECONDS, True, b"xy")]


def test_line_without_an_end_comes_in_pieces() -> None:
    lines = Parser().feed(record(b"x" * 8192) * 17)
    assert [len(line.data) for line in lines] == [LONGEST, LONGEST]


def test_damaged_records_are_skipped() -> None:
    assert [line.data for line in Parser().feed(b"\0" * 99 + b"\n" + TIME + b"\n" + record(b"a\n"))] == [b"a\n"]


@pytest.mark.parametrize(
    ("driver", "limits"),
    [
        (LogDriver("json-file"), Limits(0, 1)),
        (LogDriver("json-file", {"max-size": "1k", "max-file": "3"}), Limits(1024, 3)),
        (LogDriver("local"), Limits(20 << 20, 5)),
        (LogDriver("journald"), Limits(20 << 20, 5)),
    ],
)
def test_limits_have_dockers_defaults(driver: LogDriver, limits: Limits) -> None:
    assert limits_of(driver) == limits


@pytest.mark.parametrize("option", ["max-size=0", "max-size=-1", "max-size=big", "max-file=0", "max-file=²"])
def test_invalid_limit_fails_the_task(option: str) -> None:
    task = Task(spec=TaskSpec(log_driver=LogDriver("local", dict([option.split("=")]))))
    with pytest.raises(TaskError, match=f"invalid log option {option}"):
        monitor_options(task, TaskFolder(Path("/task")))


def test_clusters_default_driver_counts() -> None:
    options = monitor_options(Task(log_driver=LogDriver("journald", {"tag": "web"})), TaskFolder(Path("/task")))
    assert options == ["--log-path=k8s-file:/task/log", "--log-path=journald", "--log-tag=web"]


async def test_tail_counts_lines_across_files_and_chunks(writer: Writer) -> None:
    rotation, lines = Rotation(writer.folder, Limits(1, 9)), numbers(0, 8000)
    writer.write([*lines[:4000], b"4"])
    await writer.rotate(rotation)
    writer.write([b"000\n", *lines[4001:]])
    for tail in (1, 3999, 4000, 4001, 7999, 8000, 9000):
        assert await writer.read(tail) == lines[-tail:]
    assert await writer.read(0) == []
    writer.write([b"no ", b"end"])
    assert await writer.read(2) == [lines[-1], b"no end"]


async def test_rotation_keeps_the_newest_files(writer: Writer) -> None:
    rotation = Rotation(writer.folder, Limits(100, 3))
    for start in range(0, 50, 10):
        writer.write(numbers(start, start + 10))
        await writer.rotate(rotation)
    writer.write(numbers(50, 51))
    assert await writer.read() == numbers(30, 51)


async def test_rotation_is_requested_once_and_a_new_daemon_completes_it(writer: Writer) -> None:
    rotation = Rotation(writer.folder, Limits(100, 3))
    writer.write(numbers(0, 10))
    for _ in range(3):
        await rotation.check(1)
    assert await writer.read() == numbers(0, 10)
    assert writer.obey() == 1
    writer.write(numbers(10, 20))
    await writer.rotate(Rotation(writer.folder, Limits(100, 3)))
    assert await writer.read() == numbers(0, 20)


async def test_follower_gets_each_line_once_even_with_a_single_file(writer: Writer) -> None:
    rotation, ended = Rotation(writer.folder, Limits(100, 1)), asyncio.get_running_loop().create_future()
    batches, lines = read_files(writer.folder.log, -1, ended), []
    for start in range(0, 50, 10):
        writer.write(numbers(start, start + 5))
        lines += await until(batches, b"%d\n" % (start + 4))
        writer.write(numbers(start + 5, start + 10))
        await writer.rotate(rotation)
    writer.write([b"last"])
    ended.set_result(0)
    lines += [line.data async for batch in batches for line in batch]
    assert lines == [*numbers(0, 50), b"last"]


async def test_follower_is_told_about_files_that_were_deleted_before_it_read_them(writer: Writer) -> None:
    rotation = Rotation(writer.folder, Limits(1, 1))
    batches = read_files(writer.folder.log, -1, asyncio.get_running_loop().create_future())
    writer.write([b"0\n"])
    await until(batches, b"0\n")
    for line in numbers(1, 3):
        await writer.rotate(rotation)
        writer.write([line])
    assert await until(batches, b"2\n") == [MISSING, b"2\n"]
    await batches.aclose()
