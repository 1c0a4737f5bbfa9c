"""Linearizable reads of a member's own state, with a read index (Ongaro's thesis, 6.4).

A member asks the leader for a read index. The leader answers with its commit index once it has confirmed that it still
leads. The member reads as soon as it has applied all entries up to this index.

Lost requests are repeated with a higher round number. A response is also valid for all earlier rounds.
"""

from dataclasses import dataclass

from raft.messages import ReadReply, ReadRequest


@dataclass(slots=True)
class _Reader:
    """A waiting read of this member."""

    ticket: int
    since: int
    round: int = 0
    """The round of the first request for this read; 0 until that request is sent."""
    index: int | None = None
    """The log entry that this member must apply before the read; None until the leader has answered."""


@dataclass(frozen=True, slots=True)
class _Asked:
    """A member's request to this leader."""

    member: str
    round: int
    index: int
    since: int


class Reads:
    """Requests are repeated after `retry` ns, and reads are dropped after `forget` ns."""

    def __init__(self, retry: int, forget: int) -> None:
        self._retry = retry
        self.forget = forget
        self._readers: list[_Reader] = []
        self._asked: list[_Asked] = []
        self._round = 0
        self._requested_of = (0, "")
        self._requested_at = 0

    @property
    def are_done(self) -> bool:
        """Whether neither this member nor another member waits for a read."""
        return not self._readers and not self._asked

    # -- on the member that reads

    def want(self, ticket: int, now: int) -> None:
        self._readers.append(_Reader(ticket, now))

    def request(self, term: int, leader: str, now: int) -> ReadRequest | None:
        if not self._readers:
            return None
        self._readers = [reader for reader in self._readers if now - reader.since < self.forget]
        unknown = [reader for reader in self._readers if reader.index is None]
        late = self._requested_of != (term, leader) or now - self._requested_at >= self._retry
        if not leader or not unknown or not (late or any(reader.round == 0 for reader in unknown)):
            return None
        self._round += 1
        self._requested_of, self._requested_at = (term, leader), now
        for reader in unknown:
            reader.round = reader.round or self._round
        return ReadRequest(term, self._round)

    def answered(self, round_: int, index: int) -> None:
        for reader in self._readers:
            if 0 < reader.round <= round_ and reader.index is None:
                reader.index = index

    def ready(self, applied: int) -> list[int]:
        """Remove the reads that may run now. Return their tickets, which were passed to `want`."""
        if not self._readers:
            return []
        ready: list[int] = []
        waiting: list[_Reader] = []
        for reader in self._readers:
            if reader.index is not None and reader.index <= applied:
                ready.append(reader.ticket)
            else:
                waiting.append(reader)
        self._readers = waiting
        return ready

    # -- on the leader

    def asked(self, member: str, round_: int, index: int, now: int) -> None:
        """Record a member's request. The member must apply the entry `index` before it reads."""
        self._asked.append(_Asked(member, round_, index, now))

    @property
    def are_asked(self) -> bool:
        """Whether a member waits for this leader's response."""
        return bool(self._asked)

    def proven(self, term: int, led_at: int) -> list[tuple[str, ReadReply]]:
        """Answer the requests that arrived up to `led_at`, the latest time at which this member was certainly the
        leader."""
        if not self._asked:
            return []
        proven = [asked for asked in self._asked if asked.since <= led_at]
        self._asked = [asked for asked in self._asked if asked.since > led_at]
        return [(asked.member, ReadReply(term, asked.round, asked.index)) for asked in proven]

    def deposed(self) -> None:
        """Drop the members' requests. The members repeat them to the next leader."""
        self._asked.clear()
