"""Installs and loads the member's snapshot file. Runs in the Raft thread."""

from pathlib import Path

from raft import codec
from raft.algorithm import events as ev
from raft.algorithm.queues import Outgoing
from raft.messages import Entry
from raft.storage.old_snapshots import keep_older
from raft.storage.snapshot import install_file
from raft.storage.state import State, ends

MIN_GROWTH = 4 << 20
"""The log is in memory. So a snapshot is due when the log has grown by this number of bytes."""
_CHEAP_SNAPSHOT = 3 << 20
_GROWTH_FACTOR = 8
"""For each byte by which the last snapshot exceeded _CHEAP_SNAPSHOT, the log may grow by this many more."""


class Snapshots:
    """Installs snapshots, and decides which log entries may then be deleted.

    The last `keep_entries` entries before a snapshot are kept, or none if the log exceeds `snapshot_bytes`.
    """

    def __init__(self, state: State, snapshot_bytes: int, keep_entries: int, out: Outgoing) -> None:
        self._state = state
        self._snapshot_bytes = snapshot_bytes
        self._keep_entries = keep_entries
        self._out = out
        self._index = 0 if state.snapshot is None else state.snapshot.index
        self._ready: ev.SnapshotReady | None = None
        self._older: int | None = None
        self._log_limit = self._limit_after(0)

    @property
    def path(self) -> Path:
        return self._state.snapshot_path

    def becomes_due(self) -> bool:
        """Return whether the log's size calls for a snapshot. Below `snapshot_bytes`, ask only once for each."""
        if self._state.journal.bytes_held <= self._log_limit:
            return False
        self._log_limit = self._snapshot_bytes
        return True

    def keep_older(self, most: int) -> None:
        """Keep up to `most` replaced snapshots from now on."""
        self._older = most

    def install(self, arrived: Path) -> None:
        """Replace the member's current snapshot with the file `arrived`."""
        if self._older is not None:
            keep_older(self._state.folder, self._index, self._older)
        install_file(arrived, self._state.snapshot_path)

    def ready(self, event: ev.SnapshotReady) -> None:
        self._ready = event

    def written(self) -> int | None:
        """Install a snapshot that was just written, if any.

        Return the index of the first log entry to keep, or None if no write has ended since the last call.
        """
        ready, self._ready = self._ready, None
        if ready is None:
            return None
        first = self._install_written(ready)
        kept_bytes = sum(len(entry.command) for entry in self._state.journal.entries if entry.idx >= first)
        self._log_limit = self._limit_after(kept_bytes)
        return first

    def _limit_after(self, kept_bytes: int) -> int:
        size = self.path.stat().st_size if self.path.exists() else 0
        growth = MIN_GROWTH + _GROWTH_FACTOR * max(0, size - _CHEAP_SNAPSHOT)
        return min(self._snapshot_bytes, kept_bytes + growth)

    def _install_written(self, ready: ev.SnapshotReady) -> int:
        """Install the snapshot if it is the latest. Return the index of the first log entry to keep."""
        if ready.path is None or ready.index < self._index:
            if ready.path is not None:
                ready.path.unlink()  # the leader has sent a later snapshot meanwhile
            return self._state.journal.entries[0].idx
        self.install(ready.path)
        self._index = ready.index
        kept = 0 if self._state.journal.bytes_held > self._snapshot_bytes else self._keep_entries
        return max(self._state.journal.entries[0].idx, ready.index - 1 - kept)

    def restored(self) -> tuple[Entry, Entry]:
        """Load the snapshot. Return the last two entries that it covers."""
        snapshot = self._state.open_snapshot()
        self._index = snapshot.index
        self._log_limit = self._limit_after(0)
        prev, last = ends(snapshot)
        entries = self._state.journal.entries
        if len(entries) > 1 and entries[1][1:] == last[1:] and entries[0][1:] == prev[1:]:
            prev, last = entries[:2]
        else:
            self._state.membership.restart(codec.decode_configuration(snapshot.state), snapshot.index)
        self._out.add(ev.Restored(snapshot))
        return prev, last
