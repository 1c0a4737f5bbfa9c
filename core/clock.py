"""Clocks. Times are whole nanoseconds since the epoch."""

import time
from typing import Protocol

SECOND = 1_000_000_000
MILLISECOND = 1_000_000


class Clock(Protocol):
    def now(self) -> int: ...


class SteadyClock:
    """Starts at the system's time, then follows the monotonic clock.

    Use it for delays and timeouts: changes of the system's clock do not affect it.
    """

    def __init__(self) -> None:
        self._offset = time.time_ns() - time.monotonic_ns()

    def now(self) -> int:
        return self._offset + time.monotonic_ns()


class WallClock:
    """The system's clock, which can be set back. Use it only for certificates and stored times."""

    def now(self) -> int:
        return time.time_ns()
