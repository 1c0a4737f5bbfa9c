"""The interface of the replicated log."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import Protocol

from core.clock import MILLISECOND, SECOND
from core.errors import InvalidArgument, PyswarmError

MAX_COMMAND = 1 << 20
"""In bytes."""
MAX_REQUEST_ID = 64
"""In bytes."""
MAX_CHUNK = 2 << 20
"""In bytes."""


class StateMachine(Protocol):
    """Methods run one at a time, on the event loop unless stated otherwise."""

    def apply(self, index: int, request_id: bytes, command: bytes) -> None:
        """Apply a committed command. If this method raises an exception, the member stops."""
        ...

    def freeze(self) -> Callable[[], Iterator[bytes]]:
        """Return a function that encodes the present state. That function runs in a worker thread.

        `freeze` itself blocks the event loop, so it should copy only references.
        """
        ...

    def thaw(self, index: int, chunks: Iterator[bytes]) -> Callable[[], None]:
        """Decode the chunks, and return a function that replaces the state.

        `thaw` can run in a worker thread. The returned function runs on the event loop.
        """
        ...


@dataclass(frozen=True, slots=True)
class Leadership:
    term: int = 0
    leader_id: str = ""
    leader_addr: str = ""
    is_leader: bool = False
    """Whether this member leads and has applied its whole log."""


@dataclass(frozen=True, slots=True)
class Member:
    node_id: str
    addr: str
    reachable: bool
    leader: bool
    learner: bool = False
    """A learner has no vote until it has received all committed entries."""
    has_same_version: bool | None = True
    """Whether it has this member's version. None until it has connected to this member."""
    fault: str = ""
    """Empty here. The caller of `members` can add what it knows."""


@dataclass(frozen=True, slots=True)
class Timing:
    """Durations in ns. The defaults suit a local network."""

    election_min: int = 400 * MILLISECOND
    election_max: int = 1000 * MILLISECOND
    heartbeat: int = 100 * MILLISECOND
    check_quorum: int = 2 * SECOND
    """A leader steps down after this time without responses from a quorum."""
    response: int = 150 * MILLISECOND
    """Members that do not answer a pre-vote within this time count as unreachable."""
    hand_over: int = SECOND
    """If no other member takes over within this time, the leader continues to lead."""
    request: int = 5 * SECOND
    catch_up: int = 60 * SECOND
    """A join fails after this time without progress."""
    snapshot_entries: int = 10_000
    """A snapshot is taken after this number of entries, or after `snapshot_bytes`; earlier for a small state."""
    snapshot_bytes: int = 64 << 20
    keep_entries: int = 500
    """After a snapshot, the log keeps this number of earlier entries for slow followers. If the log exceeds
    `snapshot_bytes`, it keeps none."""

    def __post_init__(self) -> None:
        if not 3 * self.heartbeat < self.election_min < self.election_max <= self.check_quorum:
            raise InvalidArgument(
                "election_min must exceed 3 heartbeats, and election_max must not exceed check_quorum"
            )

    def with_longer_timeouts(self, factor: int) -> Timing:
        """Return the timing for a slow network. Members with different factors can form a cluster.

        The heartbeat and the lease stay the same. With a shorter lease than the leader's, a member could elect a new
        leader while the old one still answers reads.
        """
        return replace(
            self,
            election_min=factor * self.election_min,
            election_max=factor * self.election_max,
            check_quorum=factor * self.check_quorum,
            response=factor * self.response,
            hand_over=factor * self.hand_over,
        )

    def for_long_pauses(self, factor: int) -> Timing:
        """Return the timing for members whose event loops pause for a long time.

        The replacement of a crashed leader takes no longer, because its connections break.
        """
        longer = self.with_longer_timeouts(factor)
        return replace(longer, response=self.response, hand_over=self.hand_over, request=factor * self.request)

    @property
    def lease(self) -> int:
        """A follower grants no votes for this time after a message from the leader."""
        return 2 * self.heartbeat

    @property
    def silence(self) -> int:
        """A member that has not answered the leader for this time counts as unreachable."""
        return self.check_quorum // 2


class Consensus(Protocol):
    """Every call has a timeout and raises the errors of core.errors."""

    @property
    def leadership(self) -> Leadership: ...

    async def start(self) -> None: ...

    async def stop(self) -> None:
        """A leader first hands over its leadership."""
        ...

    async def propose(self, command: bytes, request_id: bytes) -> int:
        """Write a command to the log, and wait until this member has applied it. Return the command's index.

        Commands with the same `request_id` are applied only once. Raises UnknownOutcome if the command may still be
        applied. After NotLeader, NoQuorum, ShuttingDown or ResourceExhausted, nothing was written.
        """
        ...

    async def read_barrier(self) -> None:
        """Wait until this member has applied every change that was acknowledged before the call.

        Raises NotLeader, NoQuorum, or Unavailable if the leader does not answer.
        """
        ...

    @property
    def has_quorum(self) -> bool: ...

    def no_leader(self) -> PyswarmError:
        """Return NoQuorum if this member cannot reach a quorum, else NotLeader."""
        ...

    def watch_leadership(self, callback: Callable[[Leadership], None]) -> Callable[[], None]:
        """Call `callback` on the event loop after each change. Return a function that ends these calls."""
        ...

    def members(self) -> tuple[Member, ...]: ...

    async def add_member(self, node_id: str, addr: str, incarnation: int) -> None:
        """Add a member, or update its address. Leader only. `incarnation` identifies the member's log."""
        ...

    async def remove_member(self, node_id: str) -> None:
        """Leader only. Raises FailedPrecondition if the remaining members would have no quorum.

        A leader does not remove itself. It hands over its leadership and raises NotLeader, so repeat the call on the
        new leader.
        """
        ...

    async def transfer_leadership(self) -> None:
        """Leader only. The new leader is the member with the most complete log."""
        ...
