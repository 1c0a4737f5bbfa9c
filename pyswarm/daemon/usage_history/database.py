"""A manager's copy of the history, in SQLite. It is never synced, and is deleted if a power cut has damaged it."""

import asyncio
import sqlite3
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from google.protobuf.message import DecodeError

from core.errors import Unavailable
from core.transport.streams import Stream
from proto.usage_pb2 import UsageHistory, UsageHistoryRequest, UsageMinute

KEPT_MINUTES = 24 * 60
_ID_LENGTH = 12
"""Whole ids would be almost half of the file."""
_DAMAGE = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)
# With the minute first in the key, a write touches only the first and the last pages.
_OPEN = """
PRAGMA synchronous = OFF;
CREATE TABLE IF NOT EXISTS points (minute INTEGER, id TEXT, point BLOB, PRIMARY KEY (minute, id)) WITHOUT ROWID;
"""
_READ = """
WITH RECURSIVE minutes(minute) AS (
    SELECT coalesce(nullif(user_version, 0), (SELECT max(minute) FROM points)) FROM pragma_user_version
    UNION ALL SELECT minute - 1 FROM minutes LIMIT ?
)
SELECT minute, point FROM minutes CROSS JOIN points USING (minute) WHERE id = ?
"""
"""`user_version` has the minute of the last write. Later points come from a clock that was ahead."""
_DELETE_OLDEST = "DELETE FROM points WHERE minute = (SELECT min(minute) FROM points) AND minute <= ?"


class UsageDatabase:
    """Stores and reads the points of one day. The methods raise Unavailable if the file cannot be used."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._lock = threading.Lock()

    async def serve_write(self, new: UsageMinute, stream: Stream) -> None:
        await asyncio.to_thread(self.write, new)

    async def serve_read(self, request: UsageHistoryRequest, stream: Stream) -> None:
        history = await asyncio.to_thread(self.read, request.id)
        await stream.send_data(history.SerializeToString())

    def write(self, new: UsageMinute) -> None:
        """Store the points. Delete one minute that is a day older, so that a wrong clock cannot delete the day."""
        rows = sorted((new.minute, key[:_ID_LENGTH], point.SerializeToString()) for key, point in new.points.items())
        with self._transaction() as database:
            database.execute(_DELETE_OLDEST, (new.minute - KEPT_MINUTES,))
            database.execute(f"PRAGMA user_version = {new.minute:d}")
            database.executemany("INSERT OR REPLACE INTO points VALUES (?, ?, ?)", rows)

    def read(self, object_id: str) -> UsageHistory:
        history = UsageHistory()
        with self._transaction() as database:
            for minute, point in database.execute(_READ, (KEPT_MINUTES, object_id[:_ID_LENGTH])):
                try:
                    history.points[minute].ParseFromString(point)
                except DecodeError:  # the chart shows the gap
                    del history.points[minute]
        return history

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        with self._lock:
            try:
                self._path.touch(mode=0o600)
                with closing(sqlite3.connect(self._path)) as database, database:
                    database.executescript(_OPEN)
                    yield database
            except (OSError, sqlite3.Error) as error:
                if getattr(error, "sqlite_errorcode", None) in _DAMAGE:
                    self._path.unlink(missing_ok=True)
                raise Unavailable(f"the history of usage cannot be used: {error}") from None
