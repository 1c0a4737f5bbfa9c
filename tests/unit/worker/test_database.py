"""The database in which an agent saves its tasks. Ids in test names refer to docs/internals/swarm-behaviour.md."""

import asyncio
import resource
import sqlite3
import stat
from contextlib import closing, contextmanager

import pytest
from structlog.testing import capture_logs

from core.errors import Unavailable
from core.model import ContainerStatus, TaskState, TaskStatus
from core.timing import AgentTiming
from tests.support.data.tasks import make_task
from tests.support.waiting import eventually
from worker.database import SqliteDatabase

LOOP = asyncio.SelectorEventLoop
STATUS = TaskStatus(
    timestamp=5, state=TaskState.RUNNING, container=ContainerStatus(container_id="c", address="1.2.3.4")
)


@pytest.fixture
def path(tmp_path):
    return tmp_path / "worker.db"


def task_ids(path):
    """Read the ids of the stored tasks from the file."""
    with closing(sqlite3.connect(path)) as connection:
        return [task_id for (task_id,) in connection.execute("SELECT id FROM task ORDER BY id")]


async def filled(path):
    """Return a database with the tasks a and b and two managers."""
    database = SqliteDatabase(path)
    for task_id in ("a", "b"):
        database.put_task(make_task(task_id, ingress=True))
        database.put_status(task_id, STATUS)
    database.put_managers(["m1:2377", "m2:2377"])
    return database


async def test_AGT_06_tasks_statuses_and_managers_are_read_after_a_restart(path):
    database = await filled(path)
    database.put_status("b", TaskStatus(state=TaskState.FAILED, err="why"))
    await database.close()
    again = SqliteDatabase(path)
    stored = {task.id: (task, status) for task, status in again.tasks()}
    assert stored["a"] == (make_task("a", ingress=True), STATUS)
    assert stored["b"][1] == TaskStatus(state=TaskState.FAILED, err="why")
    assert again.managers() == ["m1:2377", "m2:2377"]
    await again.close()


async def test_times_stored_by_earlier_versions_are_read(path):
    await SqliteDatabase(path).close()
    with closing(sqlite3.connect(path)) as old, old:
        rows = [("reconnection_spread", b"20.0"), ("heartbeat_period", b"10.1")]
        old.executemany("INSERT INTO session_time VALUES (?, ?)", rows)
    database = SqliteDatabase(path)
    assert database.timing() == AgentTiming(heartbeat_period=10.1, jitter=20)
    await database.close()


async def test_times_of_sessions_are_read_after_a_restart(path):
    database = SqliteDatabase(path)
    assert database.timing() == AgentTiming(heartbeat_period=1, jitter=0)
    database.put_timing(AgentTiming(heartbeat_period=10, jitter=2.5))
    await database.close()
    again = SqliteDatabase(path)
    assert again.timing() == AgentTiming(heartbeat_period=10, jitter=2.5)
    await again.close()


async def test_forgotten_task_and_replaced_managers_are_deleted(path):
    database = await filled(path)
    await asyncio.sleep(0)
    database.forget("a")
    database.put_managers(["m3:2377"])
    await database.close()
    again = SqliteDatabase(path)
    assert [task.id for task, _ in again.tasks()] == ["b"]
    assert again.managers() == ["m3:2377"]
    await again.close()


async def test_changes_are_written_later_in_one_transaction(path, monkeypatch):
    statements = []
    connect = sqlite3.connect

    def connect_with_trace(*arguments, **options):
        connection = connect(*arguments, **options)
        connection.set_trace_callback(statements.append)
        return connection

    monkeypatch.setattr(sqlite3, "connect", connect_with_trace)
    database = SqliteDatabase(path)
    statements.clear()
    for number in range(100):
        database.put_task(make_task(f"task-{number}"))
        database.put_status(f"task-{number}", STATUS)
    assert statements == [], "the event loop does not wait for the disk"
    await database.close()
    assert statements.count("COMMIT") == 1
    assert sum(statement.startswith("REPLACE") for statement in statements) == 200


async def test_only_the_owner_can_read_the_files(path):
    database = await filled(path)
    await eventually("the tasks are written", lambda: task_ids(path))
    for file in path.parent.iterdir():
        assert stat.S_IMODE(file.stat().st_mode) == 0o600, file
    await database.close()


@pytest.mark.parametrize("damage", [b"not a database, but long enough for a header" * 50, None])
async def test_damaged_file_is_renamed_and_replaced(path, damage):
    database = await filled(path)
    for number in range(200):
        database.put_task(make_task(f"task-{number}"))
    await database.close()
    content = bytearray(path.read_bytes())
    content[8192:16384] = b"\xff" * 8192
    path.write_bytes(damage or bytes(content))
    again = SqliteDatabase(path)
    assert again.tasks() == []
    assert (path.parent / "worker.db.damaged").exists()
    again.put_task(make_task("new"))
    again.put_status("new", STATUS)
    await again.close()
    assert [task.id for task, _ in SqliteDatabase(path).tasks()] == ["new"]


async def test_unreadable_task_is_skipped(path):
    database = await filled(path)
    await database.close()
    with sqlite3.connect(path) as connection:
        connection.execute("UPDATE task SET data = x'ffff' WHERE id = 'a'")
    assert [task.id for task, _ in SqliteDatabase(path).tasks()] == ["b"]


async def test_file_that_cannot_be_opened_is_an_error(tmp_path):
    (tmp_path / "worker.db").mkdir()
    with pytest.raises(Unavailable, match="cannot open"):
        SqliteDatabase(tmp_path / "worker.db")


@contextmanager
def full_disk(path):
    """Simulate a full disk: no file can grow beyond the present size of the database's write-ahead log, if any."""
    log = path.with_name("worker.db-wal")
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (log.stat().st_size if log.exists() else 0, limits[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)


async def test_database_is_read_on_a_full_disk_and_written_when_there_is_space(path):
    await (await filled(path)).close()
    with capture_logs() as events, full_disk(path):
        database = SqliteDatabase(path)
        assert [task.id for task, _ in database.tasks()] == ["a", "b"]
        database.forget("a")
        await eventually("the write fails", lambda: events)
    await database.close()
    assert task_ids(path) == ["b"]


async def test_failed_write_is_retried_until_the_disk_has_space(path):
    database = await filled(path)
    await eventually("the first tasks are written", lambda: len(task_ids(path)) == 2)
    with capture_logs() as events:
        with full_disk(path):
            for number in range(200):
                database.put_task(make_task(f"task-{number}"))
            await eventually("the write fails", lambda: events)
            assert len(task_ids(path)) == 2
        await eventually("all tasks are written", lambda: len(task_ids(path)) == 202)
    assert {event["event"] for event in events} == {"cannot write; retrying"}
    await database.close()


async def test_close_returns_even_if_the_disk_is_full(path):
    database = await filled(path)
    await eventually("the first tasks are written", lambda: len(task_ids(path)) == 2)
    with full_disk(path), capture_logs():
        for number in range(200):
            database.put_task(make_task(f"task-{number}"))
        await database.close()
    assert len(task_ids(path)) == 2


async def test_records_of_networks_are_read_after_a_restart(path):
    database = await filled(path)
    for key in ("a", "b", "c"):
        database.put_record(key, b"old")
    await eventually("the records are written", lambda: SqliteDatabase(path).records())
    database.put_record("a", b"new")
    database.put_record("b", None)
    await database.close()
    assert SqliteDatabase(path).records() == {"a": b"new", "c": b"old"}


async def test_database_of_the_first_release_is_opened(path):
    await (await filled(path)).close()
    with closing(sqlite3.connect(path)) as connection:
        connection.execute("DROP TABLE record")
    database = SqliteDatabase(path)
    assert [task.id for task, _ in database.tasks()] == ["a", "b"]
    assert database.records() == {}
    database.put_record("a", b"data")
    await database.close()
    assert SqliteDatabase(path).records() == {"a": b"data"}
