"""Tests the log on disk after crashes and damage.

docs/internals/raft.md describes the defect S8, and docs/internals/swarm-behaviour.md the behaviour RFT_08.
A `Platter` records the synced data. `lose_power` deletes all other data.
"""

import errno
import os
from contextlib import suppress
from pathlib import Path

import pytest

from core.errors import FailedPrecondition
from core.ids import new_id
from raft import codec
from raft.messages import FIRST, NOOP, Entry
from raft.storage import state as storage
from raft.storage.errors import DamagedState, ForeignState, StorageFailed
from raft.storage.frame import Damaged, Torn, frame, read_frames
from raft.storage.journal import Journal
from raft.storage.keys import create_keys
from tests.support.file_operations import Died, counted
from tests.support.raft.disks import Platter, lose_power
from tests.support.raft.lone_member import entry

CLUSTER, NODE = new_id(), new_id()


def create(folder: Path) -> Journal:
    return storage.create(folder, CLUSTER, NODE, None).journal


def load(folder: Path) -> Journal:
    return storage.load(folder, CLUSTER, NODE).journal


def new_journal(folder: Path, last: int) -> Path:
    """Write and sync the entries up to `last` one by one. Return the journal's only file."""
    journal = create(folder)
    for index in range(2, last + 1):
        journal.append(entry(index))
        journal.sync()
    journal.close()
    return max(folder.glob("*.wal"))


def test_S8_exactly_the_synced_records_are_read_back(tmp_path: Path) -> None:
    journal = create(tmp_path)
    journal.append(entry(2))
    journal.vote(7, NODE)  # syncs the vote and all earlier records
    journal.append(entry(3))
    journal.close()
    again = load(tmp_path)
    assert again.entries == [FIRST, entry(2)]
    assert (again.term, again.candidate) == (7, NODE)


def test_S8_restart_syncs_the_unsynced_records_of_a_killed_process(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    disk, platter = tmp_path / "disk", Platter(tmp_path / "platter")
    folder = disk / "raft"
    disk.mkdir()
    platter.sync_all(disk)
    create(folder).close()
    # This does not sync the entry of `folder` in `disk`, so a power loss can still delete `folder`.
    platter.sync_all(folder)
    monkeypatch.setattr("os.fsync", platter.sync)
    journal = storage.load(folder, CLUSTER, NODE, platter.sync).journal
    journal.append(entry(2))
    # The process is killed before the sync, so the record is only in the page cache.
    monkeypatch.setattr(journal, "_sync", lambda descriptor: None)
    journal.sync()
    journal.close()
    again = storage.load(folder, CLUSTER, NODE, platter.sync).journal
    assert again.entries == [FIRST, entry(2)]
    again.close()
    platter.close()
    monkeypatch.undo()
    lose_power(disk, tmp_path / "platter")
    assert load(folder).entries == [FIRST, entry(2)]


def test_S8_log_is_read_back_after_truncation_and_compaction(tmp_path: Path) -> None:
    journal = create(tmp_path)
    for index in range(2, 10):
        journal.append(entry(index))
    journal.truncate(7)
    journal.append(entry(7, term=2))
    journal.sync()
    journal.compact(1)
    journal.close()
    assert load(tmp_path).entries == [FIRST, *map(entry, range(2, 7)), entry(7, term=2)]


def test_S8_segments_covered_by_a_snapshot_are_deleted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raft.storage.journal.SEGMENT_BYTES", 2000)
    journal = create(tmp_path)
    journal.vote(3, NODE)
    for index in range(2, 60):
        journal.append(entry(index, size=200))
        journal.sync()
    before = len(list(tmp_path.glob("*.wal")))
    journal.compact(50)
    assert len(list(tmp_path.glob("*.wal"))) < before / 2
    assert (journal.entries[0], journal.at(49), journal.at(59)) == (entry(50, size=200), None, entry(59, size=200))
    assert journal.term == 3


@pytest.mark.parametrize("cut", [1, 5, 17, 60])
def test_S8_incomplete_last_record_is_removed(tmp_path: Path, cut: int) -> None:
    path = new_journal(tmp_path, 5)
    os.truncate(path, path.stat().st_size - cut)
    again = load(tmp_path)
    assert again.entries == [FIRST, entry(2), entry(3), entry(4)]
    again.append(entry(5, term=2))
    again.sync()
    again.close()
    assert load(tmp_path).entries[-1] == entry(5, term=2)


def test_S8_last_record_with_an_unwritten_sector_is_removed(tmp_path: Path) -> None:
    path = new_journal(tmp_path, 3)
    size = path.stat().st_size
    journal = load(tmp_path)
    journal.append(entry(4, size=5000))
    journal.sync()
    journal.close()
    last = max(tmp_path.glob("*.wal"))
    data = bytearray(last.read_bytes())
    data[1024:1536] = bytes(512)
    last.write_bytes(data)
    assert load(tmp_path).entries == [FIRST, entry(2), entry(3)]
    assert path.stat().st_size == size


@pytest.mark.parametrize("where", [0.2, 0.5, 0.8, 0.99])
def test_S8_error_for_a_damaged_log_shows_how_to_repair_it(tmp_path: Path, where: float) -> None:
    path = new_journal(tmp_path, 9)
    data = bytearray(path.read_bytes())
    data[int(len(data) * where)] ^= 0x10
    path.write_bytes(data)
    with pytest.raises(DamagedState) as refusal:
        load(tmp_path)
    message = refusal.value.message
    assert message.startswith(f"{path}: ")
    assert "This manager cannot start" in message
    assert f"`pyswarm node demote {NODE}`" in message
    assert f"`pyswarm node promote {NODE}`" in message
    assert path.read_bytes() == data


def test_S8_log_with_a_missing_segment_is_refused(tmp_path: Path) -> None:
    new_journal(tmp_path, 3)
    for _ in range(3):
        load(tmp_path).close()
    sorted(tmp_path.glob("*.wal"))[1].unlink()
    with pytest.raises(DamagedState, match="number 2, is missing"):
        load(tmp_path)


def test_S8_unfinished_segment_is_replaced(tmp_path: Path) -> None:
    new_journal(tmp_path, 3)
    unfinished = tmp_path / "segment.new"
    unfinished.write_bytes(b"\xf7PS")
    assert load(tmp_path).entries == [FIRST, entry(2), entry(3)]
    assert not unfinished.exists()


@pytest.mark.parametrize("left", [0, 3, 40])
def test_S8_segment_without_its_header_is_refused(tmp_path: Path, left: int) -> None:
    path = new_journal(tmp_path, 3)
    os.truncate(path, left)
    with pytest.raises(DamagedState, match=r"the file is empty|the file's header is damaged"):
        load(tmp_path)


def test_S8_older_segment_without_its_last_record_is_refused(tmp_path: Path) -> None:
    """The missing record is a vote, so the indexes of the entries show no gap."""
    journal = create(tmp_path)
    journal.append(entry(2))
    journal.sync()
    size = max(tmp_path.glob("*.wal")).stat().st_size
    journal.vote(7, NODE)
    journal.close()
    older = max(tmp_path.glob("*.wal"))
    load(tmp_path).close()
    os.truncate(older, size)
    expected = f"{older.name}: the file ends at byte {size}, after only 2 of its 3 records"
    with pytest.raises(DamagedState, match=expected):
        load(tmp_path)


def test_S8_removal_of_an_incomplete_record_is_logged(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = new_journal(tmp_path, 3)
    os.truncate(path, path.stat().st_size - 9)
    load(tmp_path).close()
    logged = "".join(capsys.readouterr())
    assert "an interrupted write left an incomplete record at the end of the log" in logged
    assert str(path) in logged


def test_S8_entries_are_read_back_from_several_frames(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raft.storage.journal._BATCH_BYTES", 500)
    journal = create(tmp_path)
    entries = [entry(index, size=200) for index in range(2, 12)]
    for one in entries:
        journal.append(one)
    journal.sync()
    journal.close()
    assert load(tmp_path).entries == [FIRST, *entries]


def test_folder_of_another_cluster_or_node_is_refused(tmp_path: Path) -> None:
    new_journal(tmp_path, 3)
    other = new_id()
    with pytest.raises(ForeignState, match=f"holds the log of cluster {CLUSTER}, but this is cluster {other}"):
        storage.load(tmp_path, other, NODE)
    with pytest.raises(ForeignState, match=f"holds the log of node {NODE}, but this is node {other}"):
        storage.load(tmp_path, CLUSTER, other)


def test_RFT_08_log_is_unreadable_without_the_data_key(tmp_path: Path) -> None:
    state = storage.create(tmp_path, CLUSTER, NODE, None)
    state.journal.append(Entry(codec.encode_proposal(b"id", b"the secret itself"), 2, 0))
    state.journal.sync()
    state.journal.close()
    files = list(tmp_path.iterdir())
    assert all(b"the secret" not in path.read_bytes() for path in files)
    assert all(path.stat().st_mode & 0o777 == 0o600 for path in files)
    key = tmp_path / "data-key"
    create_keys(tmp_path)
    with pytest.raises(FailedPrecondition, match=r"encrypted with a data key that .* does not contain"):
        load(tmp_path)
    key.unlink()
    with pytest.raises(FailedPrecondition, match="data-key: the file is missing, and the log cannot"):
        load(tmp_path)


def test_S8_error_for_a_full_disk_says_what_to_do(tmp_path: Path) -> None:
    def full(_: int) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    create(tmp_path).close()
    journal = storage.load(tmp_path, CLUSTER, NODE).journal
    journal._sync = full
    journal.append(entry(2))
    for _ in range(2):
        with pytest.raises(StorageFailed, match=r"cannot write .*No space left on device.*free some disk space"):
            journal.sync()


def test_incomplete_and_damaged_frames_are_distinguished() -> None:
    whole = frame(b"one") + frame(b"two" * 300)
    assert [payload for _, payload in read_frames(whole)] == [b"one", b"two" * 300]
    for length in range(len(frame(b"one")) + 1, len(whole)):
        with pytest.raises(Torn) as torn:
            list(read_frames(whole[:length]))
        assert torn.value.offset == len(frame(b"one"))
    for at in range(len(whole)):
        flipped = bytearray(whole)
        flipped[at] ^= 0x20
        with pytest.raises(Damaged):
            list(read_frames(bytes(flipped)))


def test_first_entry_of_a_leader_is_unchanged_after_encoding_and_decoding() -> None:
    assert codec.decode_entry(codec.encode_entry(Entry(NOOP, 4, 2))) == Entry(NOOP, 4, 2)


def test_S8_synced_records_survive_a_power_loss_at_any_step(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raft.storage.journal.SEGMENT_BYTES", 1000)
    steps = 0
    finished = False
    while not finished:
        steps += 1
        folder, record = tmp_path / f"{steps}", tmp_path / f"{steps}.record"
        state = storage.create(folder, CLUSTER, NODE, "10.0.0.1:2377", lambda descriptor: os.fdatasync(descriptor))
        journal, platter = state.journal, Platter(record)
        platter.sync_all(folder)
        vote, synced = (0, ""), list(journal.entries)
        with counted(steps, platter), suppress(Died):
            for index in range(3, 14):
                if index % 5 == 0:
                    journal.vote(index, NODE)
                    vote = (index, NODE)
                if index == 10:
                    journal.truncate(8)
                    synced = synced[:7]
                    for again in (8, 9):
                        journal.append(entry(again, term=2, size=90))
                journal.append(entry(index, term=2, size=90))
                journal.sync()
                synced = list(journal.entries)
            journal.compact(1)
            finished = True
        journal.close()
        platter.close()
        lose_power(folder, record)
        after = load(folder)
        assert after.entries[: len(synced)] == synced
        assert after.term >= vote[0]
        after.close()
    assert steps > 30
    assert len(list(folder.glob("*.wal"))) > 3
