"""Stores the agent's data on disk: tasks, statuses, networks, managers' addresses and session times.

A restarted agent can continue its tasks even if no manager can be reached. The agent does not wait for the writes,
because the leader also stores the tasks.
"""

import asyncio
import os
import sqlite3
from collections.abc import Sequence
from pathlib import Path
from typing import Protocol

from core import codec
from core.errors import InvalidArgument, Unavailable
from core.logs import logger
from core.model import Task, TaskStatus
from core.timing import AgentTiming
from proto import model_pb2

_SCHEMA = """
CREATE TABLE IF NOT EXISTS task (id TEXT PRIMARY KEY, data BLOB NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS status (id TEXT PRIMARY KEY, data BLOB NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS record (id TEXT PRIMARY KEY, data BLOB NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS manager (position INTEGER PRIMARY KEY, addr TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS session_time (id TEXT PRIMARY KEY, data BLOB NOT NULL) WITHOUT ROWID;
"""
_TABLES = ("task", "status", "record", "session_time")
"""The tables whose rows have a key and data."""
_TIMING_KEYS = ("heartbeat_period", "reconnection_spread")
"""The keys in the table `session_time`, in the order of the fields of `AgentTiming`."""
_RETRY_DELAY = 1.0

log = logger("worker.database")


class Database(Protocol):
    """The agent's stored data. The `put_` methods and `forget` may return before their changes are written."""

    def tasks(self) -> list[tuple[Task, TaskStatus]]:
        """Return each stored task with its last status. Call this before the first write."""
        ...

    def managers(self) -> list[str]: ...

    def timing(self) -> AgentTiming: ...

    def records(self) -> dict[str, bytes]:
        """Return the stored records (see `worker.network.storage`) by key. Call this before the first write."""
        ...

    def put_task(self, task: Task) -> None: ...

    def put_status(self, task_id: str, status: TaskStatus) -> None: ...

    def forget(self, task_id: str) -> None: ...

    def put_managers(self, addrs: Sequence[str]) -> None: ...

    def put_timing(self, timing: AgentTiming) -> None: ...

    def put_record(self, key: str, data: bytes | None) -> None:
        """Store `data` under `key`, or delete the record if `data` is None."""
        ...

    async def close(self) -> None:
        """Write the pending changes and close the database. If this write fails, the changes are lost."""
        ...


class SqliteDatabase:
    """Stores the data in the file `path`.

    Only the owner can read the file, because environment variables of containers may be secret. A damaged file is
    renamed to `<path>.damaged` and replaced. A failed write is retried. Raises Unavailable if the file cannot be
    opened.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        try:
            self._connection = _open(path)
        except (sqlite3.OperationalError, OSError) as error:
            advice = "check that the disk has free space, and check the permissions"
            raise Unavailable(f"cannot open {path}: {error}; {advice}") from error
        except sqlite3.DatabaseError as error:
            log.warning("damaged database renamed to .damaged and replaced", path=str(path), error=str(error))
            _rename_damaged(path)
            self._connection = _open(path)
        self._writes: dict[tuple[str, str], bytes | None] = {}
        self._managers: Sequence[str] | None = None
        self._writer: asyncio.Task[None] | None = None
        self._closing = False

    def tasks(self) -> list[tuple[Task, TaskStatus]]:
        rows = self._connection.execute("SELECT task.data, status.data FROM task JOIN status USING (id)")
        found = []
        for task, status in rows.fetchall():
            try:
                (stored,) = codec.unpack_tasks(codec.parse(model_pb2.TaskSet, task))
                found.append((stored, codec.load(TaskStatus, status)))
            except (InvalidArgument, ValueError) as error:
                log.warning("unreadable task skipped until the leader assigns it again", error=str(error))
        return found

    def managers(self) -> list[str]:
        return [addr for (addr,) in self._connection.execute("SELECT addr FROM manager ORDER BY position")]

    def timing(self) -> AgentTiming:
        stored = dict(self._connection.execute("SELECT id, data FROM session_time").fetchall())
        defaults = zip(_TIMING_KEYS, AgentTiming(), strict=True)
        try:
            return AgentTiming(*(float(stored.get(key, default)) for key, default in defaults))
        except ValueError:
            log.warning("damaged session times replaced by the defaults", path=str(self._path))
            return AgentTiming()

    def records(self) -> dict[str, bytes]:
        return dict(self._connection.execute("SELECT id, data FROM record").fetchall())

    def put_task(self, task: Task) -> None:
        self._put("task", task.id, codec.pack_tasks([task]).SerializeToString())

    def put_status(self, task_id: str, status: TaskStatus) -> None:
        self._put("status", task_id, codec.dump(status))

    def forget(self, task_id: str) -> None:
        self._put("task", task_id, None)
        self._put("status", task_id, None)

    def put_managers(self, addrs: Sequence[str]) -> None:
        self._managers = addrs
        self._start_writer()

    def put_timing(self, timing: AgentTiming) -> None:
        for key, seconds in zip(_TIMING_KEYS, timing, strict=True):
            self._put("session_time", key, str(seconds).encode())

    def put_record(self, key: str, data: bytes | None) -> None:
        self._put("record", key, data)

    async def close(self) -> None:
        self._closing = True
        while self._writer is not None and not self._writer.done():
            await self._writer
        self._connection.close()

    def _put(self, table: str, key: str, data: bytes | None) -> None:
        self._writes[table, key] = data
        self._start_writer()

    def _start_writer(self) -> None:
        if self._writer is None or self._writer.done():
            self._writer = asyncio.create_task(self._write_pending())

    async def _write_pending(self) -> None:
        while self._writes or self._managers is not None:
            writes, self._writes = self._writes, {}
            managers, self._managers = self._managers, None
            try:
                await asyncio.to_thread(self._write, writes, managers)
            except sqlite3.Error as error:
                log.error("cannot write; retrying", path=str(self._path), error=str(error))
                self._writes = writes | self._writes
                self._managers = managers if self._managers is None else self._managers
                if self._closing:
                    return
                await asyncio.sleep(_RETRY_DELAY)

    def _write(self, writes: dict[tuple[str, str], bytes | None], managers: Sequence[str] | None) -> None:
        with self._connection:
            for table in _TABLES:
                rows = [(key, data) for (row_table, key), data in writes.items() if row_table == table]
                deleted = [(key,) for key, data in rows if data is None]
                written = [row for row in rows if row[1] is not None]
                self._connection.executemany(f"DELETE FROM {table} WHERE id = ?", deleted)  # noqa: S608
                self._connection.executemany(f"REPLACE INTO {table} VALUES (?, ?)", written)  # noqa: S608
            if managers is not None:
                self._connection.execute("DELETE FROM manager")
                self._connection.executemany("INSERT INTO manager VALUES (?, ?)", list(enumerate(managers)))


class MemoryDatabase:
    """Keeps the data in memory only, for tests and simulated nodes."""

    def __init__(self) -> None:
        self._tasks: dict[str, Task] = {}
        self._statuses: dict[str, TaskStatus] = {}
        self._managers: Sequence[str] = ()
        self._timing = AgentTiming()
        self._records: dict[str, bytes] = {}

    def tasks(self) -> list[tuple[Task, TaskStatus]]:
        return [(task, self._statuses[key]) for key, task in self._tasks.items() if key in self._statuses]

    def managers(self) -> list[str]:
        return list(self._managers)

    def timing(self) -> AgentTiming:
        return self._timing

    def records(self) -> dict[str, bytes]:
        return dict(self._records)

    def put_task(self, task: Task) -> None:
        self._tasks[task.id] = task

    def put_status(self, task_id: str, status: TaskStatus) -> None:
        self._statuses[task_id] = status

    def forget(self, task_id: str) -> None:
        self._tasks.pop(task_id, None)
        self._statuses.pop(task_id, None)

    def put_managers(self, addrs: Sequence[str]) -> None:
        self._managers = addrs

    def put_timing(self, timing: AgentTiming) -> None:
        self._timing = timing

    def put_record(self, key: str, data: bytes | None) -> None:
        if data is None:
            self._records.pop(key, None)
        else:
            self._records[key] = data

    async def close(self) -> None:
        """Do nothing."""


def _open(path: Path) -> sqlite3.Connection:
    os.close(os.open(path, os.O_CREAT | os.O_RDWR, 0o600))
    try:
        return _connect(path, "NORMAL")
    except sqlite3.OperationalError:
        # A full disk has no space for the index of the write-ahead log. This mode keeps the index in memory.
        return _connect(path, "EXCLUSIVE")


def _connect(path: Path, locking_mode: str) -> sqlite3.Connection:
    connection = sqlite3.connect(path, check_same_thread=False)
    try:
        connection.execute(f"PRAGMA locking_mode = {locking_mode}")
        connection.execute("PRAGMA journal_mode = WAL")
        connection.execute("PRAGMA synchronous = FULL")
        connection.executescript(_SCHEMA)
        (result,) = connection.execute("PRAGMA quick_check(1)").fetchone()
        if result != "ok":
            raise sqlite3.DatabaseError(result)
    except sqlite3.DatabaseError:
        connection.close()
        raise
    return connection


def _rename_damaged(path: Path) -> None:
    for suffix in ("-wal", "-shm"):
        path.with_name(path.name + suffix).unlink(missing_ok=True)
    path.rename(path.with_name(path.name + ".damaged"))
