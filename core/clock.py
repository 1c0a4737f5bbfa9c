"""Clocks. Times are whole nanoseconds since the epoch."""

import time
from typing import Protocol

SECOND = 1_000_000_000
MILLISECOND = 1_000_000
SETTLING_TIME = 3600 * SECOND
"""After a start, the system's clock is trusted for deletions only after this time. NTP may still correct it."""


class Clock(Protocol):
    def now(self) -> int: ...


class SteadyClock:
    """Starts at the system's time, then follows the monotonic clock. Steps of the system's clock do not affect it.

    A node sets it to the leader's steady clock, so that it continues from leader to leader.
    """

    def __init__(self) -> None:
        self._offset = time.time_ns() - time.monotonic_ns()
        self.is_set = False
        """Whether it has the time of a leader, which may be this node."""
        self.is_leading = False

    def now(self) -> int:
        return self._offset + time.monotonic_ns()

    def set(self, now: int) -> None:
        self._offset = now - time.monotonic_ns()
        self.is_set = True

    def follow(self, now: int) -> None:
        """Take a time that a leader has sent, unless this node leads: the time is then late or outdated."""
        if not self.is_leading:
            self.set(now)


class WallClock:
    """The system's clock, which can step in both directions."""

    def now(self) -> int:
        return time.time_ns()
