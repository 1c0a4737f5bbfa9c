"""The state folder of a member: data keys, journal and snapshot."""

import os
import shutil
from dataclasses import dataclass
from pathlib import Path

from core.errors import FailedPrecondition, InvalidArgument
from core.files import move_file, sync_folder
from proto import raft_pb2 as pb
from raft import codec
from raft.formats import check_log
from raft.membership import Change, Configuration, Membership, Peer
from raft.messages import NOOP, Entry
from raft.storage.errors import DamagedState, writing
from raft.storage.header import Owner
from raft.storage.journal import SUFFIX, Journal, Sync
from raft.storage.keys import KeyRing, create_keys, load_keys
from raft.storage.loader import create_journal, new_owner, open_journal
from raft.storage.old_snapshots import keep_newest
from raft.storage.reader import Reading, read_journal
from raft.storage.snapshot import FILE, Snapshot, key_id_of


@dataclass(slots=True)
class State:
    folder: Path
    keys: KeyRing
    journal: Journal
    snapshot: Snapshot | None
    membership: Membership

    @property
    def owner(self) -> Owner:
        return self.journal.owner

    @property
    def snapshot_path(self) -> Path:
        return self.folder / FILE

    def open_snapshot(self, path: Path | None = None) -> Snapshot:
        return Snapshot(path or self.snapshot_path, self.owner.cluster_id, self.owner.node_id, self.keys)

    def can_open(self, snapshot: Path) -> bool:
        """Raises the errors of `key_id_of`."""
        return self.keys.holds(key_id_of(snapshot))

    def has_current_snapshot(self) -> bool:
        """Raises DamagedState, UnreadableState."""
        path = self.snapshot_path
        return path.exists() and key_id_of(path) == self.keys.current.id

    def retire_keys(self) -> None:
        """Rewrite the log with the current data key, then delete the older snapshots and the other keys.

        In this order, all files stay readable, even after a crash. Raises StorageFailed.
        """
        assert not self.snapshot_path.exists() or self.has_current_snapshot()
        self.journal.reseal(self.keys.current)
        keep_newest(self.folder, 0)
        self.keys.retire()


def exists(folder: Path) -> bool:
    return any(folder.glob(f"*{SUFFIX}"))


def wipe(folder: Path) -> None:
    """Delete the folder. The member cannot return, but its node can join as a new member."""
    if folder.exists():
        shutil.rmtree(folder)


def create(
    folder: Path,
    cluster_id: str,
    node_id: str,
    first_addr: str | None,
    sync: Sync = os.fdatasync,
    unlock_key: bytes = b"",
) -> State:
    """Create a log atomically. `first_addr` is the address of a new cluster's first member, or None to join a cluster.

    `unlock_key` encrypts the data key. Raises StorageFailed, and FailedPrecondition if `folder` is not empty.
    """
    if folder.exists() and any(folder.iterdir()):
        raise FailedPrecondition(f"{folder} is not empty; move its contents away")
    unfinished = folder.with_name(folder.name + ".new")
    owner = new_owner(cluster_id, node_id)
    entries: list[Entry] = []
    if first_addr is not None:
        change = Change(Peer(node_id, first_addr, owner.incarnation))
        entries.append(Entry(codec.encode_change(b"first member", change), 2, 0))
    with writing(folder):
        wipe(unfinished)
        unfinished.mkdir(mode=0o700, parents=True)
        create_journal(unfinished, owner, create_keys(unfinished, unlock_key).current, entries, sync).close()
        move_file(unfinished, folder)
    return load(folder, cluster_id, node_id, sync, unlock_key)


def load(folder: Path, cluster_id: str, node_id: str, sync: Sync = os.fdatasync, unlock_key: bytes = b"") -> State:
    """Raises the errors of `load_keys` and `read` before any file is changed. Raises StorageFailed if a write fails."""
    check_log(folder)
    keys = load_keys(folder, unlock_key)
    found, snapshot = read(folder, cluster_id, node_id, keys)
    with writing(folder):
        for leftover in (*folder.glob(f"{FILE}.*"), *folder.glob("*.new")):
            leftover.unlink()
        sync_folder(folder.parent)  # a killed process may have created the folder without this sync
    journal = open_journal(folder, found, keys.current, sync)
    if snapshot is not None:
        _align(journal, snapshot)
    return State(folder, keys, journal, snapshot, _membership(journal, snapshot))


def read(folder: Path, cluster_id: str, node_id: str, keys: KeyRing) -> tuple[Reading, Snapshot | None]:
    """Raises ForeignState, DamagedState or UnreadableState, and FailedPrecondition if a file has another format."""
    path = folder / FILE
    snapshot = Snapshot(path, cluster_id, node_id, keys) if path.exists() else None
    found = read_journal(folder, cluster_id, node_id, keys)
    first = found.contents.first_index
    if snapshot is None and first != 1:
        raise DamagedState(path, None, "the snapshot that the log needs is missing", node_id)
    if snapshot is not None and first > snapshot.index:
        raise DamagedState(path, None, "the entries between the snapshot and the log are missing", node_id)
    return found, snapshot


def ends(snapshot: Snapshot) -> tuple[Entry, Entry]:
    """Return the last two entries that a snapshot covers. The log that follows the snapshot begins with these entries.

    The snapshot does not store the command of the first of these entries. So this entry gets the command NOOP.
    """
    last = codec.decode_entry(snapshot.state.entry)
    return Entry(NOOP, last.idx - 1, snapshot.state.prev_term), last


def _align(journal: Journal, snapshot: Snapshot) -> None:
    """A crash may have prevented the compaction. So make the journal start at the snapshot."""
    held = journal.at(snapshot.index)
    if held is None or held.term != snapshot.term or journal.at(snapshot.index - 1) is None:
        journal.restart(list(ends(snapshot)))
        journal.sync()
    elif journal.entries[0].idx < snapshot.index - 1:
        journal.compact(snapshot.index - 1)


def _membership(journal: Journal, snapshot: Snapshot | None) -> Membership:
    """Return the membership, including changes that are not applied yet."""
    base = Configuration() if snapshot is None else codec.decode_configuration(snapshot.state)
    since = 0 if snapshot is None else snapshot.index
    membership = Membership(base, since)
    for entry in journal.entries:
        change = codec.change_of(entry.command) if entry.idx > since else None
        if change is not None:
            membership.appended(entry.idx, change)
    return membership


def replace_owner(state: State, owner: Owner, commands: list[bytes]) -> None:
    """Set the log's owner, and append `commands` in a new term. Load `state` again afterwards.

    The change is atomic, because it adds a single file. Raises StorageFailed, and FailedPrecondition if a command is
    too large.
    """
    journal = state.journal
    term = journal.term + 1
    vote = pb.RaftJournalBatch()
    vote.records.add(vote=pb.RaftVote(term=term, candidate=owner.node_id))
    entries = (Entry(command, index, term) for index, command in enumerate(commands, journal.entries[-1].idx + 1))
    # One batch for each entry, because the size of a batch is limited.
    journal.change_owner(owner, [vote, *map(_encode_batch, entries)])


def _encode_batch(entry: Entry) -> pb.RaftJournalBatch:
    """Return a batch that appends `entry`. Raise FailedPrecondition if the entry would make the log unreadable."""
    written = codec.encode_entry(entry)
    try:
        codec.decode_entry(written)
    except InvalidArgument as error:
        raise FailedPrecondition(f"{error}, so the log was not changed; restore a backup") from error
    batch = pb.RaftJournalBatch()
    batch.records.add(append=written)
    return batch
