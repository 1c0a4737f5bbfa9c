"""The decisions of the guard. The guard checks each received message before the Raft library pysyncobj gets it."""

from dataclasses import dataclass

from raft.messages import Message


@dataclass(frozen=True, slots=True)
class Deliver:
    """Pass this message to pysyncobj."""

    message: Message


@dataclass(frozen=True, slots=True)
class Reply:
    """Send this message to the sender of the received message."""

    message: Message


@dataclass(frozen=True, slots=True)
class Campaign:
    """Start an election."""


@dataclass(frozen=True, slots=True)
class Adopt:
    """Become a follower in this higher term."""

    term: int


@dataclass(frozen=True, slots=True)
class Read:
    """Answer the sender's request for a read index."""

    round: int
    reply_commits: bool = False
    """Whether the response alone lets the sender commit all committed entries."""


@dataclass(frozen=True, slots=True)
class Readable:
    """The leader has answered the read-index requests up to number `round`. When this member has applied the
    log up to `index`, run the reads that wait for these responses."""

    round: int
    index: int


@dataclass(frozen=True, slots=True)
class Stop:
    """Stop this member: the message contradicts the log, and a committed entry could be lost."""

    reason: str


Action = Deliver | Reply | Campaign | Adopt | Read | Readable | Stop
