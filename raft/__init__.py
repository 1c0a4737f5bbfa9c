"""A replicated log that never loses an acknowledged write. Other packages import only the names listed here."""

from pathlib import Path

from identity.credentials import Credentials
from raft.api import MAX_CHUNK, MAX_COMMAND, Consensus, Leadership, Member, StateMachine, Timing
from raft.consensus import RaftNode
from raft.formats import mark_log
from raft.membership import Change
from raft.recovery import create_from_copy, force_new_cluster, replay_log, voters
from raft.storage import state
from raft.storage.errors import Locked
from raft.storage.inspection import Inspection, LoggedEntry, inspect_log

__all__ = [
    "MAX_CHUNK",
    "MAX_COMMAND",
    "Change",
    "Consensus",
    "Inspection",
    "Leadership",
    "Locked",
    "LoggedEntry",
    "Member",
    "RaftNode",
    "StateMachine",
    "Timing",
    "create_from_copy",
    "exists",
    "force_new_cluster",
    "inspect_log",
    "mark_log",
    "open_member",
    "replay_log",
    "voters",
    "wipe",
]


def open_member(
    folder: Path,
    addr: str,
    credentials: Credentials,
    machine: StateMachine,
    *,
    bootstrap: bool = False,
    timing: Timing | None = None,
    unlock_key: bytes = b"",
) -> RaftNode:
    """Open the member whose log is in `folder`, or create one if there is none. Other members connect to `addr`.

    With `bootstrap`, a new member starts a new cluster. Without it, call `RaftNode.join` after the start.

    The log is encrypted with a data key. The `unlock_key` (32 bytes; empty for none) encrypts the data key of a new log
    and decrypts the data key of an existing log. Raises Locked if the unlock key is missing or wrong. Raises
    FailedPrecondition if the folder is damaged or belongs to another cluster, node or version; the error describes the
    repair.
    """
    identity = credentials.identity
    if state.exists(folder):
        stored = state.load(folder, identity.cluster_id, identity.node_id, unlock_key=unlock_key)
    else:
        first = addr if bootstrap else None
        stored = state.create(folder, identity.cluster_id, identity.node_id, first, unlock_key=unlock_key)
    stored.journal.keep_reserve()
    return RaftNode(stored, addr, credentials, machine, timing or Timing())


def exists(folder: Path) -> bool:
    """Return whether `folder` contains a member's log."""
    return state.exists(folder)


def wipe(folder: Path) -> None:
    """Delete the log of a stopped member. The member cannot return, but its node can join again as a new member."""
    state.wipe(folder)
