"""A clock whose time a test controls."""

from core.clock import SECOND


class ManualClock:
    """A clock for tests and simulations. Only `advance` changes its time."""

    def __init__(self, now: int = 1_700_000_000 * SECOND) -> None:
        self._now = now

    def now(self) -> int:
        return self._now

    def advance(self, nanoseconds: int) -> None:
        self._now += nanoseconds
