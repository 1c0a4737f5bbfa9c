"""The Raft thread's inputs and outputs."""

from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

from core.errors import PyswarmError
from raft.api import Timing
from raft.membership import Change, Configuration
from raft.messages import Entry, Message
from raft.storage.snapshot import Snapshot

# -- in


@dataclass(frozen=True, slots=True)
class Received:
    sender: str
    message: Message
    size: int = 0
    """Bytes on the wire."""


@dataclass(frozen=True, slots=True)
class Connected:
    node_id: str


@dataclass(frozen=True, slots=True)
class Disconnected:
    node_id: str


@dataclass(frozen=True, slots=True)
class Propose:
    request_id: bytes
    command: bytes = field(repr=False)


@dataclass(frozen=True, slots=True)
class ProposeChange:
    request_id: bytes
    change: Change


@dataclass(frozen=True, slots=True)
class Confirm:
    """Requests a linearizable read. `Confirmed` with the same ticket is the response."""

    ticket: int


@dataclass(frozen=True, slots=True)
class TransferLeadership:
    """Requests a transfer of the leadership."""


@dataclass(frozen=True, slots=True)
class SnapshotReady:
    """`path` is a temporary file with the snapshot up to `index`; None if the write failed."""

    index: int
    path: Path | None


@dataclass(frozen=True, slots=True)
class SnapshotArrived:
    """A snapshot from the leader is in the temporary file `path`.

    `done` receives this member's term, and the index of the next entry that this member needs. The index is 0 if the
    snapshot was refused.
    """

    sender: str
    term: int
    path: Path
    done: Callable[[int, int], None]


@dataclass(frozen=True, slots=True)
class SnapshotSent:
    """`next_index` is the index of the next entry to send; 0 if the member has refused the snapshot."""

    node_id: str
    term: int
    next_index: int


@dataclass(frozen=True, slots=True)
class RotateKey:
    """Requests a new data key, which encrypts the log.

    `unlock_key` replaces the unlock key, unless it is None. `done` is called when the old data key has been deleted.
    """

    unlock_key: bytes | None
    done: Callable[[], None]


@dataclass(frozen=True, slots=True)
class NewTiming:
    timing: Timing


@dataclass(frozen=True, slots=True)
class SnapshotSettings:
    """Take a snapshot after `entries` entries, and keep `older` earlier snapshots."""

    entries: int
    older: int


@dataclass(frozen=True, slots=True)
class Quit:
    pass


Event = (
    Received
    | Connected
    | Disconnected
    | Propose
    | ProposeChange
    | Confirm
    | TransferLeadership
    | SnapshotReady
    | SnapshotArrived
    | SnapshotSent
    | RotateKey
    | NewTiming
    | SnapshotSettings
    | Quit
)

# -- out


@dataclass(frozen=True, slots=True)
class Written:
    request_id: bytes
    index: int


@dataclass(frozen=True, slots=True)
class Refused:
    request_id: bytes
    error: PyswarmError


@dataclass(frozen=True, slots=True)
class Committed:
    index: int
    request_id: bytes
    body: bytes | Change = field(repr=False)


@dataclass(frozen=True, slots=True)
class AppliedTo:
    """Earlier outputs contain all committed commands up to `index`."""

    index: int


@dataclass(frozen=True, slots=True)
class Restored:
    snapshot: Snapshot


@dataclass(frozen=True, slots=True)
class Freeze:
    """Requests a snapshot of the state right after `entry`."""

    entry: Entry
    prev_term: int
    configuration: Configuration


@dataclass(frozen=True, slots=True)
class Status:
    term: int
    leader: str
    is_leader: bool
    ready_at: int
    """The index of this leader's first entry.

    When this entry is applied, this leader has applied all entries of earlier leaders.
    """
    unresponsive: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class Configured:
    """Contains the newest list of members, even if this list is not committed yet."""

    configuration: Configuration


@dataclass(frozen=True, slots=True)
class Confirmed:
    """The linearizable read with this ticket may begin."""

    ticket: int


@dataclass(frozen=True, slots=True)
class CaughtUp:
    node_id: str


@dataclass(frozen=True, slots=True)
class SendSnapshot:
    node_id: str
    term: int


Output = (
    Written
    | Refused
    | Committed
    | AppliedTo
    | Restored
    | Freeze
    | Status
    | Configured
    | Confirmed
    | CaughtUp
    | SendSnapshot
)


class Outbox(Protocol):
    """Called in the Raft thread."""

    def send(self, messages: list[tuple[str, Message]]) -> None: ...

    def give(self, outputs: list[Output]) -> None: ...
