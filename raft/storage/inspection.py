"""Reads and checks the files of a stopped member without changing them."""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from core.errors import FailedPrecondition
from raft import codec
from raft.membership import Change
from raft.storage import state
from raft.storage.errors import reading
from raft.storage.journal import Contents
from raft.storage.keys import load_keys
from raft.storage.reader import owner_of


@dataclass(frozen=True, slots=True)
class LoggedEntry:
    index: int
    term: int
    size: int
    """The size of the command in bytes."""
    request_id: bytes
    body: bytes | Change | None
    """A command of the state machine, a membership change, or None for a new leader's first entry."""


@dataclass(frozen=True, slots=True)
class SnapshotSummary:
    index: int
    """The last entry that the snapshot covers."""
    term: int
    members: int
    chunks: int
    bytes: int
    """The total size of the chunks."""


@dataclass(frozen=True, slots=True)
class Tail:
    """An incomplete record at the end of the journal. It was never acknowledged; the next start removes it."""

    path: Path
    offset: int
    bytes: int


@dataclass(frozen=True, slots=True)
class Inspection:
    cluster_id: str
    node_id: str
    incarnation: int
    term: int
    candidate: str
    """The member that got this member's vote in `term`; empty without a vote."""
    files: int
    records: int
    keys: int
    """The number of data keys, more than 1 during a rotation."""
    locked: bool
    snapshot: SnapshotSummary | None
    tail: Tail | None
    contents: Contents

    def entries(self) -> Iterator[LoggedEntry]:
        for entry in self.contents.entries:
            request_id, body = codec.decode_command(entry.command)
            yield LoggedEntry(entry.idx, entry.term, len(entry.command), request_id, body)


def inspect_log(folder: Path, unlock_key: bytes = b"") -> Inspection:
    """Read and check the log in `folder`.

    Raises DamagedState, UnreadableState or Locked. Raises FailedPrecondition if there is no log or if the log has
    another format.
    """
    with reading(folder):
        if not state.exists(folder):
            raise FailedPrecondition(f"{folder} holds no log: this node is not a manager")
        owner = owner_of(folder)
        keys = load_keys(folder, unlock_key)
        found, snapshot = state.read(folder, owner.cluster_id, owner.node_id, keys)
        tear = found.tear
        tail = None if tear is None else Tail(tear.path, tear.offset, tear.path.stat().st_size - tear.offset)
    summary = None
    if snapshot is not None:
        sizes = [len(chunk) for chunk in snapshot.chunks()]
        members = len(snapshot.state.members)
        summary = SnapshotSummary(snapshot.index, snapshot.term, members, len(sizes), sum(sizes))
    return Inspection(
        cluster_id=owner.cluster_id,
        node_id=owner.node_id,
        incarnation=found.owner.incarnation,
        term=found.contents.term,
        candidate=found.contents.candidate,
        files=len(found.segments),
        records=sum(segment.frames for segment in found.segments),
        keys=keys.count,
        locked=keys.locked,
        snapshot=summary,
        tail=tail,
        contents=found.contents,
    )
