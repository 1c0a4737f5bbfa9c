"""Starts a new cluster of one member, from a backup or from the log of a cluster that lost its quorum.

No member may run on this node meanwhile, except during `replay_log`. The new member has a new incarnation
(raft.membership.Peer), so members of the old cluster cannot connect to it.
"""

import secrets
from collections.abc import Callable, Iterable
from contextlib import closing
from pathlib import Path

from core.errors import FailedPrecondition
from core.files import move_file
from identity.model import NodeIdentity
from proto import raft_pb2 as pb
from raft import codec
from raft.algorithm.events import Committed
from raft.api import StateMachine
from raft.applier import Applier
from raft.membership import Change, Peer
from raft.messages import NOOP, Entry
from raft.storage.errors import reading
from raft.storage.journal import Contents, Journal
from raft.storage.keys import create_keys, load_keys
from raft.storage.loader import new_owner
from raft.storage.snapshot import FILE, Snapshot, SnapshotWriter
from raft.storage.state import load, read, replace_owner, wipe


def force_new_cluster(
    folder: Path,
    addr: str,
    identity: NodeIdentity,
    machine: StateMachine,
    last_changes: Callable[[], Iterable[bytes]],
    unlock_key: bytes = b"",
) -> None:
    """Turn the log in `folder` atomically into the log of a new cluster with this member only.

    First, all entries are applied to the empty `machine`. Then `last_changes` returns the commands that remove the
    other members from the machine's state.

    Raises the errors of raft.open_member, and FailedPrecondition if the log may be incomplete or a command exceeds
    MAX_COMMAND.
    """
    state = load(folder, identity.cluster_id, identity.node_id, unlock_key=unlock_key)
    try:
        now = state.membership.current
        if identity.node_id not in now.voters:
            raise FailedPrecondition(
                f"this manager was still joining, so the log in {folder} may be incomplete; "
                "run the command on another manager, or restore a backup"
            )
        _replay(state.snapshot, state.journal.entries, machine)
        owner = new_owner(identity.cluster_id, identity.node_id)
        changes = [Change(peer, remove=True) for peer in now.peers.values()]
        changes.append(Change(Peer(identity.node_id, addr, owner.incarnation)))
        commands = [codec.encode_change(secrets.token_bytes(16), change) for change in changes]
        commands += [codec.encode_proposal(secrets.token_bytes(16), change) for change in last_changes()]
        replace_owner(state, owner, commands)
    finally:
        state.journal.close()


def voters(folder: Path, identity: NodeIdentity, unlock_key: bytes = b"") -> dict[str, str]:
    """Return the addresses of the voters in the log, by node id. Raises the errors of raft.open_member."""
    state = load(folder, identity.cluster_id, identity.node_id, unlock_key=unlock_key)
    state.journal.close()
    known = state.membership.current
    return {node_id: known.peers[node_id].addr for node_id in known.voters}


def replay_log(folder: Path, identity: NodeIdentity, machine: StateMachine, unlock_key: bytes = b"") -> None:
    """Apply all entries, committed or not, to the empty `machine`. No file is changed, so the member may run.

    Raises the errors of raft.open_member, also if the member replaces a file meanwhile.
    """
    with reading(folder):
        found, snapshot = read(folder, identity.cluster_id, identity.node_id, load_keys(folder, unlock_key))
        _replay(snapshot, found.contents.entries, machine)


def _replay(snapshot: Snapshot | None, entries: Iterable[Entry], machine: StateMachine) -> None:
    """Apply all entries. Acknowledged entries must not be lost, and the log does not show which entries these are."""
    applier = Applier(machine)
    if snapshot is not None:
        applier.restore(snapshot)
    for entry in entries:
        request_id, body = codec.decode_command(entry.command)
        if entry.idx > applier.index and body is not None:
            applier.committed(Committed(entry.idx, request_id, body))


def create_from_copy(folder: Path, addr: str, identity: NodeIdentity, index: int, chunks: Iterable[bytes]) -> None:
    """Create the log of a new cluster atomically, from a copy of the state.

    `chunks` is the state from `StateMachine.freeze`. `index` is the index of the last log entry in this state.
    Raises OSError, and FailedPrecondition if `folder` exists.
    """
    if folder.exists():
        raise FailedPrecondition(f"{folder} exists already; move it away")
    unfinished = folder.with_name(folder.name + ".new")
    wipe(unfinished)
    unfinished.mkdir(mode=0o700, parents=True)
    owner, keys = new_owner(identity.cluster_id, identity.node_id), create_keys(unfinished)
    entries = [Entry(NOOP, max(index, 2) - 1, 0), Entry(NOOP, max(index, 2), 0)]
    own = codec.encode_peer(Peer(identity.node_id, addr, owner.incarnation))
    state = pb.RaftSnapshotState(entry=codec.encode_entry(entries[-1]), members=[own])
    writer = SnapshotWriter(unfinished / FILE, owner, keys.current, state)
    try:
        for chunk in chunks:
            writer.write(chunk)
        writer.finish()
    except BaseException:
        writer.abandon()
        raise
    with closing(Journal(owner, Contents(), [], unfinished, keys.current)) as journal:
        journal.restart(entries)
        journal.sync()
    move_file(unfinished, folder)
