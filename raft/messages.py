"""The Raft messages and the log's entries. The transport authenticates the sender."""

from dataclasses import dataclass
from typing import NamedTuple

NOOP = b"\x01"
"""The command of a new leader's first entry, in the encoding of the Raft library pysyncobj."""
REGULAR = b"\x00"
"""The first byte of every other command, in pysyncobj's encoding."""


class Entry(NamedTuple):
    """A log entry. pysyncobj requires this order of the fields."""

    command: bytes
    idx: int
    term: int

    def __repr__(self) -> str:
        """Leave out the command, which may contain keys and tokens."""
        return f"Entry({len(self.command)} bytes, idx={self.idx}, term={self.term})"


FIRST = Entry(NOOP, 1, 0)
"""The first entry of every log."""


@dataclass(frozen=True, slots=True)
class Message:
    term: int
    """The sender's term."""


@dataclass(frozen=True, slots=True)
class Append(Message):
    prev_index: int
    prev_term: int
    commit_index: int
    entries: tuple[Entry, ...]
    sent: int = 0
    """The leader's clock when it sent the message, in ns."""

    @property
    def size(self) -> int:
        """The approximate size in bytes."""
        return sum(len(entry.command) for entry in self.entries)


@dataclass(frozen=True, slots=True)
class AppendReply(Message):
    next_index: int
    success: bool
    reset: bool
    sent: int = 0
    """The `sent` time of the answered message."""


@dataclass(frozen=True, slots=True)
class Heartbeat(Message):
    """Replaces Append while the follower receives a snapshot."""

    commit_index: int
    sent: int = 0


@dataclass(frozen=True, slots=True)
class Install(Message):
    """Passed to `raft.guard` when a snapshot from the leader is complete on this member's disk. Never sent."""

    index: int
    last_term: int


@dataclass(frozen=True, slots=True)
class VoteRequest(Message):
    last_index: int
    last_term: int
    transfer: bool = False
    """Whether the leader requested this election to hand over its leadership."""


@dataclass(frozen=True, slots=True)
class VoteReply(Message):
    """A vote. A member that refuses sends nothing."""


@dataclass(frozen=True, slots=True)
class PreVoteRequest(Message):
    last_index: int
    last_term: int
    round: int


@dataclass(frozen=True, slots=True)
class PreVoteReply(Message):
    round: int
    granted: bool


@dataclass(frozen=True, slots=True)
class TimeoutNow(Message):
    """The leader hands over: the receiver starts an election at once."""


@dataclass(frozen=True, slots=True)
class StaleTerm(Message):
    """The response to a message whose term is outdated."""


@dataclass(frozen=True, slots=True)
class ReadRequest(Message):
    """A follower's request to the leader for a read index."""

    round: int
    """Increases with each request of a member."""


@dataclass(frozen=True, slots=True)
class ReadReply(Message):
    """The read index. The member may read as soon as it has applied the log up to `index`."""

    round: int
    index: int
    commit_index: int = 0
    """The leader's commit index, which saves an Append and its response before the read."""
