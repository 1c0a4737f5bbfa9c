"""The log on disk: append-only files (segments) of frames.

Changes are on disk only after `sync`, so do not acknowledge them earlier. After a failed write, every `sync` raises
StorageFailed.

With `keep_reserve`, the journal allocates space ahead of its end. So it can still record a user's changes, such as the
removal of a service, after other programs have filled the disk.
"""

import os
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from core.files import create_private_file, move_file, sync_folder, write_all
from core.linux.file_calls import reserve
from proto import raft_pb2 as pb
from raft import codec
from raft.messages import Entry
from raft.storage.errors import StorageFailed
from raft.storage.frame import MAX_FRAME, frame
from raft.storage.header import Owner, new_header, place
from raft.storage.seal import DataKey

SEGMENT_BYTES = 16 << 20
RESERVE = 8 << 20
"""In bytes; at most 1 % of the disk."""
SUFFIX = ".wal"
UNFINISHED = "segment.new"
_BATCH_BYTES = MAX_FRAME // 4
"""`sync` writes all unsynced records as one frame. So `append` calls `sync` as soon as they exceed this size, which is
well below the maximum size of a frame."""
_CLOSED = -1

Sync = Callable[[int], None]


@dataclass(slots=True)
class Contents:
    """The state that results from all records of a journal."""

    entries: list[Entry] = field(default_factory=list)
    term: int = 0
    candidate: str = ""
    """The member that got this member's vote in `term`; may be empty."""

    @property
    def first_index(self) -> int:
        return self.entries[0].idx

    @property
    def last_index(self) -> int:
        return self.entries[-1].idx

    def truncate(self, index: int) -> None:
        if self.entries:
            del self.entries[max(0, index - self.first_index) :]

    def start_at(self, index: int) -> None:
        if self.entries:
            del self.entries[: max(0, index - self.first_index)]


@dataclass(slots=True)
class Segment:
    path: Path
    sequence: int
    last_index: int
    """The highest index that the log had reached at the end of this segment."""
    frames: int
    """The number of encrypted frames."""


class Journal:
    """A journal that is open for writing."""

    def __init__(
        self,
        owner: Owner,
        contents: Contents,
        segments: list[Segment],
        folder: Path,
        key: DataKey,
        sync: Sync = os.fdatasync,
    ) -> None:
        self.owner = owner
        self.entries = contents.entries
        self._contents = contents
        self._folder = folder
        self._key = key
        self._sync = sync
        self._closed = segments
        self._pending = pb.RaftJournalBatch()
        self._pending_bytes = 0
        self._is_synced = True
        self._failed: StorageFailed | None = None
        self._descriptor = _CLOSED
        self._size = self._allocated = self._reserve = 0
        self.bytes_held = sum(len(entry.command) for entry in self.entries)
        self._begin_segment(segments[-1] if segments else None)

    @property
    def term(self) -> int:
        return self._contents.term

    @property
    def candidate(self) -> str:
        return self._contents.candidate

    def at(self, index: int) -> Entry | None:
        position = index - self.entries[0].idx if self.entries else -1
        return self.entries[position] if 0 <= position < len(self.entries) else None

    def keep_reserve(self) -> None:
        disk = os.fstatvfs(self._descriptor)
        self._reserve = min(RESERVE, disk.f_blocks * disk.f_frsize // 100)
        self._fill_reserve()

    # -- changes

    def append(self, entry: Entry) -> None:
        assert not self.entries or entry.idx == self.entries[-1].idx + 1
        self.entries.append(entry)
        self.bytes_held += len(entry.command)
        record = self._record(append=codec.encode_entry(entry))
        self._pending_bytes += record.ByteSize()
        if self._pending_bytes > _BATCH_BYTES:
            self.sync()

    def truncate(self, index: int) -> None:
        """Remove the entries from `index` on."""
        self._contents.truncate(index)
        self.bytes_held = sum(len(entry.command) for entry in self.entries)
        self._record(truncate_from=index)

    def compact(self, index: int) -> None:
        """Remove the entries before `index`. A snapshot on disk must cover them."""
        self._contents.start_at(index)
        self.bytes_held = sum(len(entry.command) for entry in self.entries)
        self._record(starts_at=index)
        self.sync()
        kept = next((segment for segment in self._closed if segment.last_index >= index), self._segment)
        self._drop_segments(kept.sequence)

    def restart(self, entries: list[Entry]) -> None:
        self.truncate(0)
        for entry in entries:
            self.append(entry)

    def vote(self, term: int, candidate: str) -> None:
        """Record a vote on disk, because a member must not vote twice in the same term."""
        self._contents.term, self._contents.candidate = term, candidate
        self._record(vote=pb.RaftVote(term=term, candidate=candidate))
        self.sync()

    def sync(self) -> None:
        """Write all changes to disk. Raises StorageFailed."""
        if self._failed is not None:
            raise self._failed
        if self._is_synced:
            return
        if self._size > SEGMENT_BYTES and self._has_room_for_segment():
            self._next_segment()
        self._fill_reserve()
        try:
            self._write(self._pending)
            self._sync(self._descriptor)
        except OSError as error:
            raise self._fail(error) from error
        self._pending, self._pending_bytes, self._is_synced = pb.RaftJournalBatch(), 0, True
        self._segment.last_index = max(self._segment.last_index, self._last_index)

    def reseal(self, key: DataKey) -> None:
        """Rewrite the whole journal with the data key `key`. Raises StorageFailed."""
        self.sync()
        self._key = key
        self._next_segment(self._all_entries())
        self._drop_segments(self._segment.sequence)

    def change_owner(self, owner: Owner, batches: Iterable[pb.RaftJournalBatch]) -> None:
        """Start a segment that belongs to `owner` and contains `batches`, atomically."""
        self.owner = owner
        self._next_segment(batches)

    def close(self) -> None:
        """Close the file without `sync`. Unsynced changes were never acknowledged."""
        descriptor, self._descriptor = self._descriptor, _CLOSED
        if descriptor != _CLOSED:
            os.close(descriptor)

    def _record(self, **change: Any) -> pb.RaftJournalRecord:
        self._is_synced = False
        return self._pending.records.add(**change)

    # -- segments

    @property
    def _last_index(self) -> int:
        return self.entries[-1].idx if self.entries else 0

    def _has_room_for_segment(self) -> bool:
        disk = os.fstatvfs(self._descriptor)
        return disk.f_bavail * disk.f_frsize >= self._reserve

    def _fill_reserve(self) -> None:
        """Allocate more once a quarter of the reserve is used. Some filesystems cannot do this."""
        wanted = self._size + self._reserve
        if self._reserve and wanted - self._allocated > self._reserve // 4 and reserve(self._descriptor, wanted):
            self._allocated = wanted

    def _next_segment(self, contents: Iterable[pb.RaftJournalBatch] = ()) -> None:
        self.close()
        self._closed.append(self._segment)
        self._begin_segment(self._segment, contents)

    def _begin_segment(self, before: Segment | None, contents: Iterable[pb.RaftJournalBatch] = ()) -> None:
        """Create a segment that starts with `contents`, atomically."""
        sequence = 1 if before is None else before.sequence + 1
        path = self._folder / f"{sequence:016d}{SUFFIX}"
        header = new_header(self.owner, self._key, sequence)
        self._segment = Segment(path, sequence, self._last_index, 0)
        self._file_id = header.file_id
        self._size = self._allocated = 0
        first = pb.RaftJournalBatch()
        first.records.add(start=pb.RaftSegmentStart(frames_before=0 if before is None else before.frames))
        # Repeat the term and vote, because older segments will be deleted.
        first.records.add(vote=pb.RaftVote(term=self.term, candidate=self.candidate))
        try:
            if before is not None:
                os.truncate(before.path, before.path.stat().st_size)  # frees its reserve
            unfinished = self._folder / UNFINISHED
            self._descriptor = create_private_file(unfinished)
            write_all(self._descriptor, frame(header.SerializeToString()))
            for batch in (first, *contents):
                self._write(batch)
            self._sync(self._descriptor)
            move_file(unfinished, path)
        except OSError as error:
            self.close()  # the constructor's caller gets no journal that it could close
            raise self._fail(error) from error

    def _all_entries(self) -> Iterator[pb.RaftJournalBatch]:
        batch = pb.RaftJournalBatch()
        batch.records.add(truncate_from=0)
        size = 0
        for entry in self.entries:
            record = batch.records.add(append=codec.encode_entry(entry))
            size += record.ByteSize()
            if size > _BATCH_BYTES:
                yield batch
                batch, size = pb.RaftJournalBatch(), 0
        yield batch

    def _drop_segments(self, sequence: int) -> None:
        """Delete the segments before `sequence`, oldest first, so that a crash leaves no gap."""
        try:
            while self._closed and self._closed[0].sequence < sequence:
                self._closed.pop(0).path.unlink()
                sync_folder(self._folder)
        except OSError as error:
            raise self._fail(error) from error

    def _write(self, batch: pb.RaftJournalBatch) -> None:
        data = self._seal(batch.SerializeToString())
        write_all(self._descriptor, data)
        self._size += len(data)

    def _seal(self, payload: bytes) -> bytes:
        sealed = self._key.seal(payload, place(self._file_id, self._segment.frames))
        self._segment.frames += 1
        return frame(sealed)

    def _fail(self, error: OSError) -> StorageFailed:
        self._failed = StorageFailed(self._segment.path, error)
        return self._failed
