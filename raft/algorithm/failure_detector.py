"""Finds members that do not answer. All times are in ns."""

from collections.abc import Callable, Iterable

from raft.pause_aware_clock import PauseAwareClock

NEVER = 1 << 62


class FollowerFailureDetector:
    """Finds members that have not answered this leader for `limit`. Time in which this process was suspended does not
    count.
    """

    def __init__(self, limit: int, heartbeat: int) -> None:
        self.limit = limit
        self._interval = heartbeat // 2
        self._clock = PauseAwareClock(2 * heartbeat)
        self._checked = 0
        self._last: dict[str, tuple[int, int]] = {}
        self._unresponsive: frozenset[str] = frozenset()

    def restart(self) -> None:
        """Restart the timeouts of all members. Call this when this member becomes leader."""
        self._last.clear()
        self._unresponsive = frozenset()

    def find(self, now: int, members: Iterable[str], answered: Callable[[str], int]) -> frozenset[str]:
        """Return the members that have not answered for `limit`.

        `answered` returns the send time of the latest message that the member has answered. The members are checked at
        most once per half heartbeat interval.
        """
        if now - self._checked < self._interval:
            return self._unresponsive
        self._checked = now
        ran = self._clock.at(now)
        last = {member: (answered(member), ran) for member in members}
        for member, known in self._last.items():
            if member in last and last[member][0] == known[0]:
                last[member] = known
        self._last = last
        self._unresponsive = frozenset(member for member, (_, since) in last.items() if ran - since >= self.limit)
        return self._unresponsive


class VoterFailureDetector:
    """Finds members that do not answer a pre-vote within `timeout`.

    Members answer pre-votes at once. So a missing response reveals a dead host long before its connections time out.
    """

    def __init__(self, timeout: int) -> None:
        self._timeout = timeout
        self._deadline = NEVER
        self._answered: set[str] = set()
        self._unresponsive: frozenset[str] = frozenset()

    def asked(self, now: int) -> None:
        """Start the timeout. Call this when a pre-vote request is sent to the other voters."""
        self._deadline = now + self._timeout
        self._answered.clear()

    def received(self, member: str) -> None:
        """Record that the member has sent a message of any kind."""
        self._answered.add(member)
        if member in self._unresponsive:
            self._unresponsive -= {member}

    def end(self) -> None:
        """Stop the search, because there is a leader."""
        self._deadline = NEVER
        self._unresponsive = frozenset()

    def due(self) -> int:
        """Return the end of the timeout, or NEVER if no timeout runs."""
        return self._deadline

    def find(self, now: int, members: frozenset[str]) -> frozenset[str]:
        """Return the `members` that did not answer within the timeout and have sent no message since."""
        if now >= self._deadline:
            self._deadline = NEVER
            self._unresponsive = members - self._answered
        return self._unresponsive & members
