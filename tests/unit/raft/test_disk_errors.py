"""Tests a disk error in each file operation: the member stops with a clear error and keeps all acknowledged data.

The ids S8 and S9 in test names refer to docs/internals/raft.md.
"""

import errno
import gc
import os
import shutil
from contextlib import suppress
from pathlib import Path

import pytest

from core.errors import Unavailable
from core.ids import new_id
from proto import raft_pb2 as pb
from raft import Timing
from raft.storage import state as storage
from raft.storage.errors import StorageFailed, UnreadableState
from raft.storage.inspection import inspect_log
from raft.storage.journal import Journal
from raft.storage.keys import load_keys
from raft.storage.reader import read_journal
from raft.storage.seal import DataKey
from raft.storage.snapshot import Snapshot, SnapshotWriter
from raft.transport.snapshots import receive_snapshot
from tests.support.file_operations import SECTOR, bad_sector, counted
from tests.support.raft.lone_member import LoneMember, entry, load
from tests.support.raft.managers import until

CLUSTER, NODE = new_id(), new_id()
TIMING = Timing(snapshot_entries=1000, keep_entries=4)
ERRORS = [errno.ENOSPC, errno.EIO]
CHUNKS = [b"x" * 700, b"y" * 900]


def failure(number: int) -> OSError:
    return OSError(number, os.strerror(number))


@pytest.mark.parametrize("number", ERRORS, ids=["disk full", "input/output error"])
def test_S8_journal_refuses_all_writes_after_any_failed_operation(
    tmp_path: Path, number: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The operations are writes, syncs, renames of new segments and deletions of old segments."""
    monkeypatch.setattr("raft.storage.journal.SEGMENT_BYTES", 1000)
    failed: set[str] = set()
    step = 0
    finished = False
    while not finished:
        step += 1
        folder = tmp_path / f"{step}"
        storage.create(folder, CLUSTER, NODE, None).journal.close()
        journal = load(folder, CLUSTER, NODE).journal
        synced, term = list(journal.entries), 0
        with counted(step, error=failure(number)) as operations:
            try:
                for index in range(2, 14):
                    if index % 4 == 0:
                        journal.vote(index, NODE)
                        term = index
                    journal.append(entry(index, size=90))
                    journal.sync()
                    synced = list(journal.entries)
                journal.compact(9)
                finished = True
            except StorageFailed as error:
                failed.add(operations.done[-1])
                assert_unusable(journal, error.message, number)
        journal.close()
        again = read_journal(folder, CLUSTER, NODE, load_keys(folder)).contents
        assert again.entries[: len(synced)] == synced or again.entries == synced[8:]
        assert again.term >= term
    assert failed == {"write", "fsync", "fdatasync", "replace", "unlink"}


def assert_unusable(journal: Journal, message: str, number: int) -> None:
    """Check that all writes are refused, even when the disk works again. The failed operation may have lost data."""
    assert message.startswith(f"cannot write {journal._folder}")
    assert os.strerror(number) in message
    before = {path: path.read_bytes() for path in journal._folder.iterdir()}
    with pytest.raises(StorageFailed):
        journal.sync()
    with pytest.raises(StorageFailed):
        journal.vote(99, NODE)
    assert {path: path.read_bytes() for path in journal._folder.iterdir()} == before


@pytest.mark.parametrize("number", ERRORS, ids=["disk full", "input/output error"])
def test_S8_failed_key_rotation_leaves_the_log_readable(tmp_path: Path, number: int) -> None:
    """The member retries a failed snapshot, and stops after any other failure."""
    member = LoneMember(storage.create(tmp_path / "0", CLUSTER, NODE, "10.0.0.1:2377"), TIMING)
    member.write(9)
    member.close()
    ends: set[str] = set()
    step = 0
    while ends != {"stopped", "retried", "no error"} or step < 30:
        step += 1
        folder = tmp_path / f"{step}"
        shutil.copytree(tmp_path / "0", folder)
        member = LoneMember(load(folder, CLUSTER, NODE), TIMING)
        with counted(step, error=failure(number)) as operations:
            try:
                member.rotate()
            except StorageFailed:
                ends.add("stopped")
            else:
                ends.add("no error" if len(operations.done) < step else "retried")
        member.close()
        again = LoneMember(load(folder, CLUSTER, NODE), TIMING)
        again.turn_until(lambda again=again: not again.state.keys.rotating)  # type: ignore[misc]
        assert again.notebook.commands == member.notebook.commands
        again.close()


async def test_S9_received_snapshot_is_deleted_if_the_disk_is_full(tmp_path: Path) -> None:
    state = storage.create(tmp_path / "raft", CLUSTER, NODE, None)
    state.journal.close()
    owner = state.owner
    first = pb.RaftSnapshotState(entry=pb.RaftEntry(index=9, term=1), members=[])
    sent = [pb.RaftSnapshotPart(term=1, state=first), pb.RaftSnapshotPart(chunk=b"x"), pb.RaftSnapshotPart(end=1)]

    async def parts():  # type: ignore[no-untyped-def]
        for part in sent:
            yield part

    path = tmp_path / "snapshot.1"
    refused: list[str] = []
    for step in range(1, 6):
        with (
            counted(step, error=failure(errno.ENOSPC)) as operations,
            pytest.raises(Unavailable, match=f"cannot be written to {path}: No space left on device"),
        ):
            await receive_snapshot(parts(), path, owner, DataKey(bytes(32)))
        refused.append(operations.done[step - 1])
        await until(lambda: not path.exists())
    assert refused == ["unlink", "write", "write", "write", "fsync"]
    assert await receive_snapshot(parts(), path, owner, DataKey(bytes(32))) == 1


def test_S8_error_shows_the_file_and_byte_of_an_unreadable_sector(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = tmp_path / "raft"
    journal = storage.create(folder, CLUSTER, NODE, None).journal
    for index in range(2, 6):
        journal.append(entry(index, size=300))
        journal.sync()
    journal.close()
    path = max(folder.glob("*.wal"), key=lambda file: file.stat().st_size)
    for bad in range(0, path.stat().st_size, SECTOR):
        with monkeypatch.context() as patched:
            patched.setattr(os, "pread", bad_sector(path, bad))
            expected = f"cannot read {path}: Input/output error at byte {bad}. This manager cannot start without "
            for read in (lambda: storage.load(folder, CLUSTER, NODE), lambda: inspect_log(folder)):
                with pytest.raises(UnreadableState) as refused:
                    read()
                assert refused.value.message.startswith(expected)


def test_S8_error_shows_the_file_and_byte_of_an_unreadable_snapshot(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The error is the same if the snapshot was opened before the sector became unreadable."""
    path, opened = written_snapshot(tmp_path)
    for bad in range(0, path.stat().st_size, SECTOR):
        with monkeypatch.context() as patched:
            patched.setattr(os, "pread", bad_sector(path, bad))
            for read in (lambda: opened, lambda: Snapshot(path, CLUSTER, NODE, load_keys(path.parent))):
                with pytest.raises(UnreadableState, match=f"cannot read {path}: Input/output error at byte {bad}"):
                    list(read().chunks())
    assert list(opened.chunks()) == CHUNKS


def test_S8_file_that_becomes_shorter_during_reading_is_reported(tmp_path: Path) -> None:
    path, opened = written_snapshot(tmp_path)
    size = path.stat().st_size
    for length in range(size - 1, -1, -SECTOR):
        os.truncate(path, length)
        with pytest.raises(
            UnreadableState, match=f"{path}: the file became shorter while it was read, at byte {length}"
        ):
            list(opened.chunks())


def written_snapshot(folder: Path) -> tuple[Path, Snapshot]:
    state = storage.create(folder / "raft", CLUSTER, NODE, None)
    state.journal.close()
    log_state = pb.RaftSnapshotState(entry=pb.RaftEntry(index=9, term=1))
    writer = SnapshotWriter(state.snapshot_path, state.owner, state.keys.current, log_state)
    for chunk in CHUNKS:
        writer.write(chunk)
    writer.finish()
    return state.snapshot_path, state.open_snapshot()


@pytest.mark.parametrize("number", ERRORS, ids=["disk full", "input/output error"])
def test_S8_failed_creation_leaves_a_complete_log_or_none(tmp_path: Path, number: int) -> None:
    step = 0
    created = False
    while not created:
        step += 1
        folder = tmp_path / f"{step}"
        with counted(step, error=failure(number)), suppress(StorageFailed):
            storage.create(folder, CLUSTER, NODE, None).journal.close()
            created = True
        if not storage.exists(folder):
            storage.create(folder, CLUSTER, NODE, None).journal.close()
        storage.load(folder, CLUSTER, NODE).journal.close()
    assert step > 10
    assert [path for path in open_files() if path.is_relative_to(tmp_path)] == []


def open_files() -> list[Path]:
    """Return the files that this process has open, also the deleted ones."""
    gc.collect()  # files that are only read are closed with their objects
    return [link.resolve() for link in Path("/proc/self/fd").iterdir()]
