"""How a node finds that a starting task has written to its volume."""

import asyncio
import os
import subprocess
import time
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from core.clock import SECOND
from core.model import ContainerStatus, Peers, Task, TaskSpec, TaskState, TaskStatus, VolumeClaim
from core.settings import ready
from tests.support.waiting import eventually
from worker.executor import machine, start_writes
from worker.executor.containers import Container
from worker.executor.start_writes import finish_conversion, reporting_writes
from worker.volumes import recent_writes
from worker.volumes.recent_writes import has_write_since

LOOP = asyncio.SelectorEventLoop
TASK = Task(spec=TaskSpec(service_labels={ready.LABEL: ""}), volumes=(VolumeClaim(name="data"),))


@pytest.fixture
def data(tmp_path: Path) -> Path:
    data = tmp_path / "data" / "_data"
    (data / "db").mkdir(parents=True)
    (data / "db" / "rows").touch()
    (data / "link").symlink_to(tmp_path)
    for path in (data, data / "db", data / "db" / "rows", data / "link"):
        os.utime(path, (1, 1), follow_symlinks=False)
    return data


@pytest.fixture
def container():
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        time.sleep(0.02)  # the clock of files is coarse
        yield ContainerStatus(pid=process.pid)


def volumes_in(path: Path) -> Mock:
    return Mock(folder=AsyncMock(return_value=Mock(path=path)))


@pytest.mark.parametrize(
    ("change", "is_write"),
    [
        (lambda path: path.write_text("2"), True),
        (Path.unlink, True),
        (Path.read_text, False),
        (lambda path: path.chmod(0o600), False),
        (lambda path: os.utime(path, (1, time.time() + 3600)), False),
    ],
)
def test_only_changed_content_counts(data: Path, change, is_write: bool):
    change(data / "db" / "rows")
    assert has_write_since(data, 2 * SECOND) is is_write


def test_search_ends_at_its_limit(data: Path, monkeypatch):
    (data / "db" / "rows").write_text("2")
    monkeypatch.setattr(recent_writes, "MAX_ENTRIES", 2)
    assert not has_write_since(data, 2 * SECOND)


async def test_task_converts_from_its_write_until_it_listens(data: Path, tmp_path: Path, container, monkeypatch):
    sockets = [("127.0.0.11", 40000), ("0.0.0.0", 4369)]
    monkeypatch.setattr("worker.listeners.listeners_of", lambda pid: sockets)
    monkeypatch.setattr(start_writes, "_FIRST_PAUSE", 0.01)
    reports = []
    async with reporting_writes(TASK, container, volumes_in(tmp_path), reports.append):
        (data / "version").touch()
        await eventually("the report of the write", lambda: reports == [True])
        sockets.append(("::", 5672))
        await eventually("the report of the port", lambda: reports == [True, False])
    assert reports == [True, False]


@pytest.mark.parametrize(
    ("task", "age", "expected"),
    [
        (TASK, 0, [False]),
        (TASK, 60, []),
        (replace(TASK, spec=TaskSpec()), 0, []),
        (replace(TASK, volumes=(VolumeClaim(name="data", is_shared=True),)), 0, []),
    ],
)
async def test_write_in_a_quick_start_is_reported_at_its_end(data, tmp_path, container, task, age, expected):
    reports = []
    async with reporting_writes(task, container, volumes_in(tmp_path), reports.append):
        os.utime(data, (1, time.time() - age))
    assert reports == expected


@pytest.mark.parametrize(
    ("peers", "sockets", "quiet_time", "expected"),
    [
        (Peers(ports=(80,)), [], 60 * SECOND, True),
        (Peers(ports=(80,)), [("0.0.0.0", 80)], 60 * SECOND, False),
        (Peers(ports=(80,)), [], 0, False),
        (Peers(), [], 60 * SECOND, False),
    ],
    ids=["converts", "listens", "has stopped writing", "worker"],
)
async def test_only_a_server_that_still_writes_and_does_not_listen_is_converting(
    data: Path, tmp_path: Path, container, monkeypatch, peers, sockets, quiet_time: int, expected: bool
):
    monkeypatch.setattr("worker.listeners.listeners_of", lambda pid: sockets)
    monkeypatch.setattr(start_writes, "_QUIET_TIME", quiet_time)
    task = replace(TASK, peers=peers)
    async with reporting_writes(task, container, volumes_in(tmp_path), Mock()) as is_converting:
        (data / "version").touch()
        assert await is_converting() is expected


@pytest.mark.parametrize("gets_healthy", [True, False])
async def test_failed_checks_count_only_if_the_conversion_ends_without_health(monkeypatch, gets_healthy: bool):
    monkeypatch.setattr(start_writes, "_QUIET_TIME", 1)
    container = Container("c1")
    container.record_health(False)
    is_converting = AsyncMock(return_value=True)
    waiting = asyncio.create_task(finish_conversion(container, is_converting))
    await eventually("a second look at the data", lambda: is_converting.await_count > 1)
    if gets_healthy:
        container.record_health(True)
    else:
        is_converting.return_value = False
    await waiting
    assert container.unhealthy.done() is not gets_healthy


async def test_failed_checks_count_in_the_end_for_a_server_that_never_stops_writing(monkeypatch):
    monkeypatch.setattr(start_writes, "_QUIET_TIME", 1)
    monkeypatch.setattr(start_writes, "_LONGEST_CONVERSION", 0.05)
    container = Container("c1")
    container.record_health(False)
    await finish_conversion(container, AsyncMock(return_value=True))
    assert container.unhealthy.done()


def test_running_task_has_written_but_no_longer_converts():
    status = TaskStatus(state=TaskState.STARTING, has_written=True, is_converting=True)
    step = machine.next_step(status.state, TaskState.RUNNING, released=False)
    status = machine.succeeded(status, step, machine.Observed(), 1)
    assert (status.has_written, status.is_converting) == (True, False)
